using ShardForge.Sql;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>The query for a condition lets every matching value pass, and excludes those that its tokens can tell apart.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TokenizerTests
{
    [TestCase("=", "foo bar", "foo bar", "foo barn;afoo bar")]
    [TestCase("~~", "foo%bar", "foo-x-bar;foobar", "xfoo bar;foo barx")]
    [TestCase("~~", @"%ab\cd_efg%", "abcdxefg", "abxcdxefg;abcdxef")]
    [TestCase("~~", @"foo\", "anything", "")]
    [TestCase("~", "(foo|bar)s.*baz", "foos baz;xbarsbazx", "foo baz;bars")]
    [TestCase("~", "^abc$", "abc", "xabc;abcx")]
    [TestCase("~", "abc(de)?fg", "abcfg;abcdefg", "abcxfg")]
    [TestCase("~", "ab(cd)+ef", "abcdef;abcdcdcdef", "abef;abcd;cdef")]
    [TestCase("~", "abc(xyz)*def", "abcdef;abcxyzxyzdef", "abc;def")]
    [TestCase("~", "abc[0-9]def", "abc5def", "abc5;5def")]
    [TestCase("~", "[a-e][a-e][a-e]xyz", "ebdxyz", "ebdxy")]
    [TestCase("~", "one(two.*six|ten)end", "onetwo sixend;onetenend", "onetwo end;onesixend")]
    [TestCase("~", "abc(?!xyz)def", "abcdef", "abc def")]
    [TestCase("~*", "ABC", "xabcx;ABC", "abd")]
    public void Trigrams_narrow_a_pattern(string symbol, string pattern, string passed, string excluded) =>
        AssertNarrows(new(0, SqlTypes.Text, new TrigramTokenizer()), symbol, Parse(SqlTypes.Text, pattern), passed, excluded);

    [TestCase("@?", "$.a ? (@.b == 1)", """{"a": {"b": 1.0}};{"a": [{"b": [1]}]}""", """{"a": {"b": "1"}};{"b": 1}""")]
    [TestCase("@?", "$.a[*] ? (2 == @ && $.b == true)", """{"a": [1, 2], "b": true}""", """{"a": [2], "b": false};{"b": true}""")]
    [TestCase("@?", "$.* ? (@ == 1)", """{"x": 1}""", "")]
    [TestCase("@@", "$.a == 1 || $.b == null", """{"a": 1};{"b": null}""", """{"a": null, "b": 1}""")]
    [TestCase("@@", "$.a == 1 || $.b > 1", """{"b": 2}""", "")]
    [TestCase("@@", "!($.a == 1)", """{"a": 2}""", "")]
    [TestCase("@@", "$.a.size() == 1", """{"a": [7]}""", "")]
    [TestCase("@@", "exists($.a[0] ? (@ == \"x\"))", """{"a": ["x"]}""", """{"a": ["y"]}""")]
    [TestCase("@>", """{"a": {"b": 1}}""", """{"a": {"b": 1, "c": 2}}""", """{"ab": 1};{"b": {"a": 1}}""")]
    [TestCase("@>", """{"a": {}}""", """{"a": {"b": 1}}""", """{"b": {}}""")]
    public void Hashes_of_paths_narrow_a_condition_on_JSON(string symbol, string argument, string passed, string excluded) =>
        AssertNarrows(new(0, SqlTypes.Jsonb, new JsonTokenizer(hasKeys: true)), symbol,
            Parse(symbol == "@>" ? SqlTypes.Jsonb : SqlTypes.JsonPath, argument), passed, excluded);

    [Category("Slow")]
    [TestCase("numrange", "-1e400 -2.5 -1 0 0.5 1e400 NaN")]
    [TestCase("int8range", "-9223372036854775807 -16 0 15 16 256 9223372036854775805")]
    [TestCase("tsrange", "-infinity 1999-12-31 2000-01-01 2030-01-01 infinity")]
    public async Task Ranges_with_extreme_bounds_are_found_through_their_index(string type, string bounds)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        string[] values = ["", .. bounds.Split(' '), ""];
        string[] ranges = ["empty", .. values.SelectMany((low, i) => values.Skip(i + 1).Select(high => $"[{low},{high})"))];
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create table t (id serial primary key, r {type}); create index on t using gist (r); set enable_seqscan = off;
            insert into t (r) values ('{string.Join("'), ('", ranges)}')
            """);
        Assert.That(await session.RunAsync($"explain select id from t where r && '{ranges[2]}'"), Does.Contain("t_r_idx"));
        foreach (string symbol in (string[])["&&", "@>", "<@", "=", "-|-"])
        {
            foreach (string range in ranges.Where(static (_, i) => i % 5 == 0))
            {
                string condition = $"r {symbol} '{range}'::{type}";
                Assert.That(await session.RunAsync($"select count(*) from t where {condition}"),
                    Is.EqualTo(await session.RunAsync($"select count(*) filter (where {condition}) from t")), condition);
            }
        }
    }

    [Test]
    public void A_query_is_exact_only_if_all_its_tokens_are_whole()
    {
        TokenColumn column = new(0, SqlTypes.Text, new ScalarTokenizer());
        byte[] longest = new byte[TokenColumn.BytesMax];
        TokenQuery whole = column.Has(longest.AsSpan(1)), cut = column.Has(longest);
        TokenQuery[] exact =
            [whole, column.HasPrefix(longest.AsSpan(1)), TokenQuery.And([whole, whole]), TokenQuery.Or([whole, TokenQuery.None])];
        TokenQuery[] inexact = [cut, column.HasPrefix(longest), TokenQuery.Or([whole, cut]), TokenQuery.And([whole, TokenQuery.All])];
        Assert.That(exact.Select(static each => each.IsExact), Is.All.True);
        Assert.That(inexact.Select(static each => each.IsExact), Is.All.False);
        Assert.That(TokenQuery.AtLeast(3, [whole, TokenQuery.All, TokenQuery.None]).IsNone);
        byte[] stored = column.Has([0, 1, 2]).Token;
        Assert.That(TokenColumn.LengthOf([.. stored, 1]), Is.EqualTo(stored.Length));
        Assert.That(() => TokenColumn.LengthOf(stored.AsSpan(..^1)), Throws.TypeOf<InvalidDataException>());
    }

    private static SqlValue Parse(SqlType type, string text) => type.Format.Parse(text, EvaluationContext.Default);

    private static void AssertNarrows(TokenColumn column, string symbol, SqlValue argument, string passed, string excluded)
    {
        TokenQuery query = column.Tokenizer.QueryOf(column, symbol, argument, EvaluationContext.Default);
        Assert.That(query.IsExact, Is.False);
        Assert.That($"{passed};{excluded}".Split(';', StringSplitOptions.RemoveEmptyEntries).Where(Passes), Is.EqualTo(passed.Split(';')));

        bool Passes(string value)
        {
            TokenList tokens = new() { Column = column };
            column.Tokenizer.AddTokens(Parse(column.Type, value), tokens);
            return Holds(query, [.. tokens.Sort().ToArray().Select(number => Convert.ToHexString(tokens.TokenAt(number)))]);
        }
    }

    private static bool Holds(TokenQuery query, HashSet<string> tokens) => query is TokenGroup group
        ? group.Parts.Count(part => Holds(part, tokens)) >= group.Needed
        : tokens.Contains(Convert.ToHexString(((OneToken)query).Token));
}
