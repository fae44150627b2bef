using System.Text.RegularExpressions;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>Any text must end with a result or an SQLSTATE, and leave the session usable.</summary>
[Category("Seeded")]
public sealed partial class BadInputTests
{
    private const int Levels = 10_000;

    private static readonly string[] s_files = ["Blocks", "Domains", "Enums", "Functions", "Values", "Views"];

    /// <summary>Each file runs in its order, so that the mutants of a statement find the objects that it refers to.</summary>
    /// <remarks><c>SHARDFORGE_SEED</c> and <c>SHARDFORGE_STATEMENTS</c> give other and longer runs.</remarks>
    [Category("Slow")]
    [Test]
    public async Task Truncated_duplicated_and_spliced_statements_end_with_an_SQLSTATE()
    {
        int seed = int.Parse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED") ?? "1");
        int count = int.Parse(Environment.GetEnvironmentVariable("SHARDFORGE_STATEMENTS") ?? "10000");
        Random random = new(seed);
        string[][] scripts = Array.ConvertAll(s_files, ReadStatements);
        string[][] all = [.. scripts.SelectMany(static script => script).Select(Split)];
        List<string> faults = [];
        foreach (string[] script in scripts)
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            foreach (string statement in script)
            {
                for (int i = 0; i <= count / all.Length; i++)
                {
                    string text = string.Concat(Damage(Split(statement), all[random.Next(all.Length)], random));
                    await RunAsync(connection, "begin");
                    if (await RunAsync(connection, text) is { Length: not 5 } fault)
                        faults.Add($"{text}\n{fault}");
                    await RunAsync(connection, "rollback");
                }

                await RunAsync(connection, statement);
            }
        }

        Assert.That(faults, Is.Empty, $"SHARDFORGE_SEED={seed}");
    }

    /// <summary>Reads a file's statements except loops and recursion, whose mutants may legitimately run forever.</summary>
    private static string[] ReadStatements(string name) =>
    [
        .. File.ReadAllText(Path.Combine(AppContext.BaseDirectory, "Sql", "Objects", name + ".txt")).Split("\n\n")
            .Select(static part => part.Split('\n')[0]).Where(static text => !Endless().IsMatch(text)),
    ];

    [GeneratedRegex("^#|while|recursive|forever")]
    private static partial Regex Endless();

    [GeneratedRegex(@"(?:\w+|::|\$\$|\S)\s*")]
    private static partial Regex Word();

    private static string[] Split(string text) => [.. Word().Matches(text + " ").Select(static word => word.Value)];

    private static string[] Damage(string[] words, string[] other, Random random)
    {
        int first = random.Next(words.Length);
        int end = Math.Min(words.Length, first + random.Next(1, 4));
        IEnumerable<string> foreign = other.Skip(random.Next(other.Length));
        return random.Next(6) switch
        {
            0 => words[..end],
            1 => [" ", .. words[..first], .. words[end..], ";"],
            2 => [.. words[..end], .. words[first..]],
            3 => [.. words[..first], .. foreign],
            4 => [.. words[..first], .. foreign.Take(end - first), .. words[end..]],
            _ => [.. words[..first], words[random.Next(words.Length)], " ", .. words[(first + 1)..]],
        };
    }

    /// <summary>The text between two <c>‖</c> signs is repeated. Shallower nesting passes the parser and tests the later stages.</summary>
    [Category("Slow")]
    [TestCase("select ‖(‖1‖)‖")]
    [TestCase("select random()‖ + 1‖")]
    [TestCase("select ‖not ‖random() > 1")]
    [TestCase("select ‖abs(‖random()‖)‖")]
    [TestCase("select ‖nullif(‖now()‖, now())‖")]
    [TestCase("select ‖case when random() < 2 then ‖1‖ end‖")]
    [TestCase("select random()‖::text::float‖")]
    [TestCase("select to_json(‖row(‖1‖)‖)")]
    [TestCase("select ‖array[‖1‖]‖")]
    [TestCase("select ‖(select ‖1‖)‖")]
    [TestCase("select 1‖ where exists (select 1‖‖)‖")]
    [TestCase("‖select * from (‖select 1‖) t‖")]
    [TestCase("‖with t as (‖select 1‖) table t‖")]
    [TestCase("select 1‖ union select 1‖")]
    [TestCase("select 1 group by ‖grouping sets (‖()‖)‖")]
    [TestCase("select '‖[‖‖]‖'::jsonb")]
    [TestCase("select '‖{\"a\":‖1‖}‖'::json")]
    [TestCase("select '‖{‖1‖}‖'::int[]")]
    [TestCase("select jsonb_path_query('1', '‖(‖$‖)‖')")]
    [TestCase("select jsonb_path_query('1', '$‖ + 1‖')")]
    [TestCase("select jsonb_path_query('1', '$‖[0]‖')")]
    [TestCase("select 'a' ~ '‖(‖a‖)‖'")]
    [TestCase("do $$ ‖begin ‖‖end; ‖ $$")]
    [TestCase("with recursive r(n, j) as (select 0, '[1]'::jsonb union all select n + 1, jsonb_set('[1]', '{0}', j) from r "
        + "where n < length('‖x‖')) select j from r order by n desc limit 1")]
    [TestCase("with recursive r(n, v) as (select 0, row(1) union all select n + 1, row(v) from r where n < length('‖x‖')) "
        + "select to_json(v) from r order by n desc limit 1")]
    [TestCase("create or replace function f(n int) returns int language sql as 'select case when n > 0 then f(n - 1) end';"
        + "select f(length('‖x‖'))")]
    public async Task Deep_nesting_is_refused_and_never_overflows_the_stack(string pattern)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        foreach (int levels in (int[])[90, 240, 480, 980, Levels])
        {
            string text = string.Concat(pattern.Split('‖').SelectMany((part, i) => Enumerable.Repeat(part, i % 2 == 0 ? 1 : levels)));
            Assert.That(await RunAsync(connection, text), Does.Match(levels < Levels ? "^(00000|54...|22...)$" : "^(54...|22...)$"));
        }
    }

    [Category("Slow")]
    [TestCase("create view x0 as select 1 as a", "create view x{0} as select a from x{1}")]
    [TestCase("create domain x0 as int", "create domain x{0} as x{1}")]
    public async Task A_long_chain_of_views_or_domains_fails_with_54001(string first, string next)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        string state = await RunAsync(connection, first);
        for (int i = 1; i < Levels && state == "00000"; i++)
            state = await RunAsync(connection, string.Format(next, i, i - 1));
        Assert.That(state, Is.EqualTo("54001"));
    }

    /// <returns>The SQLSTATE, or the text of any other exception.</returns>
    private static async Task<string> RunAsync(ShardForgeConnection connection, string text)
    {
        try
        {
            await using ShardForgeCommand command = new(text, connection);
            await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
            do
            {
                while (await reader.ReadAsync())
                {
                    for (int i = 0; i < reader.FieldCount; i++)
                        _ = reader.IsDBNull(i) ? null : reader.GetString(i);
                }
            }
            while (await reader.NextResultAsync());
            return "00000";
        }
        catch (Exception error)
        {
            return error is ShardForgeSqlException { SqlState: not ("XX000" or "57014") } refused ? refused.SqlState! : error.ToString();
        }
    }
}
