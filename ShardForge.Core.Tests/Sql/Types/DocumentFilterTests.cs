using System.Text.Json;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Types;

/// <summary>A filter on the stored text of a document gives the result that the operators give for the parsed document.</summary>
[Category("Slow")]
[Category("Seeded")]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class DocumentFilterTests
{
    private static readonly int s_seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : 1;

    // Keys and strings look like the syntax around them, and put quotes and backslashes at all positions of a block.
    private static readonly string[] s_keys =
        ["a", "b", "name", "é", "", "0", ": ", ", ", "q\"", "\\", "the last key", new string('k', 62), new string('k', 70)];

    private static readonly string[] s_strings = ["a", "x", "name", "1", "true", "\"a\": 1", "\\", "\\\"", "}]", "{[", "é\n", "", "null"];

    private static readonly string[] s_conditions =
    [
        "# -> 'a' -> 'b' is null", "# -> 'a' ->> 'b' = 'x'", "# #>> '{a,name}' = '1'", "# #> '{a,0}' = '1'", "# #>> '{}' = 'x'",
        "# -> 'a' ->> 0 = 'x'", "# -> 'a' -> 0 ->> 'a' = 'x'", "# ->> 'a' = 'null'", "# ->> 'a' = '\\'", "# ->> 'a' <> 'x'",
        "# ->> 'a' in ('x', '1', 'true')", "# ->> 'a' = 'x' or # ->> 'b' = '1' and # ? 'name'", "# ->> 'a' = # ->> 'b'",
        "not # ->> 'a' like '%a%'", "# ->> 'a' = id::text or id = 5", "coalesce(# ->> 'a', 'x') = 'x'", "jsonb_typeof(# -> 'a') = 'array'",
        "(# ->> 'n')::int > 3", "(# ->> 'n')::bigint <> 3", "(# ->> 'm')::numeric = 1.5", "(# ->> 'm')::numeric < 0",
        "# -> 'm' = '1.5'", "(# ->> 'm')::numeric(9, 0) = 2", "(# ->> 'm')::float8 >= 1.5",
        "# @> '{\"a\": 1}'", "# @> '{\"a\": \"x\", \"b\": {}}'", "# @> '{\"a\": [\"x\"]}'", "# @> '{\"a\": [{\"b\": 1.0}]}'", "# @> '{}'",
        "# @> '[]'", "# @> '\"x\"'", "# @> '[[1]]'", "# @> '{\"a\": null}'", "# -> 'a' @> '1'", "# -> 'a' @> '[\"\\\\\", true]'",
        "# @> '{\"q\\\"\": 1}'", "# ? 'a'", "# -> 'a' ? 'x'", "# ?| '{x,b}'", "'{\"a\": 1}' <@ #",
        "# @? '$.a.b'", "# @? '$.a[*] ? (@ == \"x\")'", "# @? '$.a ? (@.b > 0 && exists(@.a)).name'",
        "# @? '$[*].a ? (1 < @ || @ == null)'",
        "# @@ '$.a != null'", "# @@ '$.a != 1'", "# @@ '$.a.b starts with \"n\"'", "# @@ '$.a >= \"name\"'", "# @@ '!($.a == 1)'",
        "# @? 'strict $.a.b'", "# @? '$.a ? (@ == $.b)'", "# @? '$.a == 7'", "# @? '$.a[last]'",
        "jsonb_path_match(#, '$.a == $v', '{\"v\": true}')", "jsonb_path_exists(#, '$.b ? (@ <= $v)', '{\"v\": 1.5}')",
    ];

    private readonly Random _random = new(s_seed);

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"SHARDFORGE_SEED={s_seed}");

    [TestCase(1)]
    [TestCase(3)]
    public async Task Filters_on_stored_documents_agree_with_the_operators_on_parsed_ones(int nodes)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = nodes, ReplicationFactor = 1 });
        await using ShardForgeConnection session = await cluster[nodes - 1].OpenAsync("""
            create table t (id int primary key, text text); insert into t values (-1, '{"a": 1}');
            alter table t add doc jsonb default '{"a": 1}'; insert into t values (-2, null, null)
            """);
        string rows = string.Join(", ", Enumerable.Range(0, 1_500).Select(id => $"({id}, '{JsonSerializer.Serialize(Draw(depth: 0))}')"));
        await session.RunAsync($"insert into t select id, text, text::jsonb from (values {rows}) v (id, text)");

        IEnumerable<string> ofKeys = s_keys.SelectMany(static key => new[] { $"# ->> '{key}' = 'x'", $"# -> '{key}' is not null" });
        foreach (string condition in s_conditions.Concat(ofKeys))
        {
            string parsed = await session.RunAsync($"select count(*), sum(id) from t where {On("text::jsonb")}");
            Assert.That(await session.RunAsync($"select count(*), sum(id) from t where {On("doc")}"), Is.EqualTo(parsed), condition);
            Assert.That(await session.RunAsync($"select count(doc), sum(id) filter (where {On("doc")}) from t where ({On("doc")}) is true"),
                Does.EndWith(parsed[parsed.IndexOf('|', StringComparison.Ordinal)..]), condition);

            string On(string document) => condition.Replace("# ", $"{document} ", StringComparison.Ordinal)
                .Replace("#,", $"{document},", StringComparison.Ordinal).Replace("<@ #", $"<@ {document}", StringComparison.Ordinal);
        }

        Assert.That(await session.RunAsync("select count(*) from t where doc <> text::jsonb or doc::text <> text::jsonb::text"),
            Is.EqualTo("0"));
        Assert.That(await session.RunAsync("select id, doc from t where doc ->> 'a' = 'x' and id <> 3 order by id"),
            Is.EqualTo(await session.RunAsync("select id, text::jsonb from t where text::jsonb ->> 'a' = 'x' and id <> 3 order by id")));
    }

    [TestCase("1.5", "int", "22P02")]
    [TestCase("3000000000", "int", "22003")]
    [TestCase("\"x\"", "numeric", "22P02")]
    public async Task A_cast_of_a_field_fails_for_a_value_that_does_not_fit(string value, string type, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session =
            await node.OpenAsync($$"""create table t (doc jsonb); insert into t values ('{"n": 1}'), ('{"n": {{value}} }')""");

        Assert.That(await session.RunAsync($"select count(*) from t where (doc ->> 'n')::{type} = 7").StateAsync(), Is.EqualTo(state));
    }

    private object? Draw(int depth) => _random.Next(depth == 0 ? -16 : 0, depth < 3 ? 9 : 5) switch
    {
        0 => null,
        1 => _random.Next(2) == 0,
        2 => Pick<object>([0, 1, 1.0m, 2, -1.5m, 12_345_678_901_234_567_890m]),
        3 => Pick(s_strings),
        4 => _random.Next(2) == 0 ? "x" : new string('p', _random.Next(150)) + Pick(s_strings),
        5 or 6 => Enumerable.Range(0, _random.Next(5)).Select(_ => Draw(depth + 1)).ToArray(),
        _ => Enumerable.Range(0, _random.Next(8)).Select(_ => _random.Next(3) == 0 ? Pick(s_keys[..2]) : Pick(s_keys)).Distinct()
            .Select(key => KeyValuePair.Create(key, Draw(depth + 1)))
            .Append(new("n", Pick<object?>([1, 3, -4, 999_999_999, 1_000_000_000, "5", null])))
            .Append(new("m", Pick<object?>([1.5m, 1.50m, -0.5m, 2, "1.5", null]))).Where(each => depth == 0 || each.Key is not ("n" or "m"))
            .ToDictionary(StringComparer.Ordinal),
    };

    private T Pick<T>(T[] choices) => choices[_random.Next(choices.Length)];
}
