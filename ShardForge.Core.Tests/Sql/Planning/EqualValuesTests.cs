using System.Data.Common;
using System.Text.RegularExpressions;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Values that are equal but not identical, such as 1.0 and 1.00, give PostgreSQL's answers under every plan.</summary>
/// <remarks>
/// Which form stands for a group is left open. So a query shows no key, and asks for both the groups that pass a test of the form and
/// those that do not. PostgreSQL moves such tests below a grouping, so it gets its subqueries with <c>offset 0</c>.
/// <c>SHARDFORGE_SEED</c> selects the rows and the queries.
/// </remarks>
[Category("Seeded")]
[Category("Slow")]
[Spread]
public sealed class EqualValuesTests
{
    private const string Setup = """
        create extension citext;
        create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        create domain amount as numeric; create type pair as (n numeric, i int)
        """;

    private static readonly (string Type, string[] Values)[] s_kinds =
    [
        ("text collate any_case", ["mara", "Mara", "MARA", "olin", "OLIN", "x"]),
        ("varchar(9) collate any_case", ["mara", "Mara", "olin", "OLIN"]),
        ("citext", ["mara", "Mara", "MARA", "olin", "OLIN", "x"]),
        ("numeric", ["1", "1.0", "1.00", "0", "0.0", "2.5", "2.50", "NaN"]),
        ("amount", ["1", "1.0", "20", "20.000"]),
        ("float8", ["0", "-0", "1", "NaN"]),
        ("float4", ["0", "-0", "-1"]),
        ("interval", ["1 mon", "30 days", "720:00:00", "1 day", "24:00:00"]),
        ("bpchar", ["a", "a ", "a  ", "b", "b "]),
        ("jsonb", ["1", "1.0", """{"a": 2}""", """{"a": 2.00}""", "[0]", "[0.0]"]),
        ("numeric[]", ["{1}", "{1.0}", "{1,2}", "{1.0,2.00}"]),
        ("citext[]", ["{a}", "{A}", "{b,c}", "{B,c}"]),
        ("text[] collate any_case", ["{a}", "{A}", "{b,c}", "{B,c}"]),
        ("pair", ["(1,1)", "(1.0,1)", "(2,1)", "(2.00,1)"]),
        ("numrange", ["[1,2)", "[1.0,2.0)", "[1,3)", "[1,3.00)"]),
        ("nummultirange", ["{[1,2)}", "{[1.0,2.0)}", "{[1,3)}"]),
    ];

    // Each has the columns k and n, and n does not depend on which form stands for k.
    private static readonly string[] s_groupings =
    [
        "select k, sum(n) as n from a group by k",
        "select k, sum(n) as n from a group by k, g",
        "select k, count(*) as n from a where id > 3 group by k having count(*) > 1",
        "select k, sum(n) over (partition by k) as n from a",
        "select k, row_number() over (partition by k order by id) as n from a",
        "select distinct on (k) k, id as n from a order by k, id desc",
        "select distinct k, g as n from a",
        "select k, g as n from a union select k, g from b",
        "select k, g as n from a intersect select k, g from b",
        "select k, g as n from a intersect all select k, g from b",
        "select k, g as n from a except select k, g from b",
        "select k, g as n from a except all select k, g from b",
        "select k, sum(n) as n from a group by k union all select k, count(*) from b group by k",
        "select k, sum(n) as n from a group by rollup (k)",
        "select a.k, count(*) as n from a join b on a.k = b.k group by a.k",
    ];

    // {0} is a grouping, {1} a test of the form of k, and {2} a value. FORM(x) is the form of x.
    private static readonly string[] s_queries =
    [
        "select n from ({0}) s where {1} union all select n from ({0}) s where ({1}) is not true",
        "select n from ({0}) s where k = {2} and {1} union all select n from ({0}) s where k = {2} and not {1}",
        "with s as ({0}) select n from s where {1} and k >= {2} union all select n from s where not {1} and k >= {2}",
        "select n from ({0}) s join (select FORM(k) as form from a union select FORM(k) from b) f on FORM(k) = form",
        "select n from ({0}) s where k in ({2}, {3}) or k is null",
        "select sum(n) from a group by k having {1} union all select sum(n) from a group by k having ({1}) is not true",
        "select id, FORM(k) from a where k = {2}",
        "select FORM(k) from a where k >= {2} and {1}",
        "select FORM(a.k), FORM(b.k) from a join b on a.k = b.k where b.k = {2}",
        "select FORM(k), a.id, b.id from a left join b using (k) where {1}",
        "select id from a where k in (select k from b where {1})",
        "select id from a where k not in (select k from b where {1})",
        "select id from a where exists (select from b where b.k = a.k and FORM(b.k) <> FORM(a.k))",
        "select id, (select count(*) from b where b.k = a.k and FORM(b.k) = FORM(a.k)) from a",
        "select id, f from a, lateral (select FORM(a.k) as f from b where b.k = a.k limit 1) s",
        "select id from a where k = {2} order by FORM(k) desc, id limit 3",
        "select count(distinct k), count(distinct FORM(k)) from a",
        "select id, rank() over (order by k), count(*) over (partition by FORM(k)) from a",
        "select FORM(k), count(*) from a group by FORM(k)",
        "select id from a where k in ({2}, {3}, {2}, {3}, {2}, {3}, {2}, {3}, {2}, {3})",
        "select FORM(k) from keyed where k = {2}",
        "insert into keyed values ({2}) on conflict (k) do update set k = excluded.k returning FORM(k)",
        "update keyed set k = {2} where k = {2} returning FORM(k)",
        "update b set k = {2} where k = {2} and id % 3 = 0 returning id",
    ];

    [TestCase(1)]
    [TestCase(3)]
    public async Task Generated_queries_match_PostgreSQL(int nodes)
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : nodes;
        Random random = new(seed);
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = 1 });
        await using DbConnection ours = await cluster[0].Sql.OpenConnectionAsync(), theirs = postgres!.Connect();
        List<string> differences = [];
        await CompareAsync(Setup, Setup);
        foreach ((string type, string[] values) in s_kinds)
        {
            string Value() => $"'{Pick(values)}'::{type.Split(" collate")[0]}";
            string Rows(int count) => string.Join(", ", Enumerable.Range(1, count)
                .Select(id => $"({id}, {(random.Next(12) == 0 ? "null" : Value())}, {random.Next(2)}, {random.Next(1000)})"));
            string tables = $"""
                drop table if exists a, b, keyed; create table a (id int primary key, k {type}, g int, n int);
                create table b (like a); create table keyed (k {type} primary key);
                insert into a values {Rows(random.Next(2) == 0 ? 20 : 300)}; insert into b values {Rows(25)};
                {Pick(["", "create index on a (k);", "create index on a (k) include (n); create index on b (k, g);"])}
                {Pick(["", "analyze;"])} set work_mem = '{Pick(["64kB", "64MB"])}'
                """;
            await CompareAsync(tables, tables);
            foreach (string query in s_queries.Concat(Enumerable.Repeat(s_queries[0], 8)))
            {
                (string grouping, string first, string second) = (Pick(s_groupings), Value(), Value());
                string test = $"(FORM(k) = FORM({Value()}))";
                await CompareAsync(Fill(grouping, query), Fill($"({grouping}) offset 0", query.Contains("having", StringComparison.Ordinal)
                    ? "select sum(n) from a group by k" : query));

                string Fill(string subquery, string text) => Regex.Replace(
                    text.Replace("{0}", subquery).Replace("{1}", test).Replace("{2}", first).Replace("{3}", second),
                    @"FORM\(((?:'[^']*'|\(9\)|[^)])*)\)", "(format('%s.', $1) collate \"C\")");
            }
        }

        Assert.That(differences, Is.Empty, $"SHARDFORGE_SEED={seed}\n{string.Join('\n', differences.Take(12))}");

        string Pick(string[] choices) => choices[random.Next(choices.Length)];

        async Task CompareAsync(string statement, string fenced)
        {
            (Outcome actual, Outcome expected) = (await Outcome.OfAsync(ours, statement), await Outcome.OfAsync(theirs, fenced));
            Assert.That(expected.Error, Is.Null, fenced);
            if (actual.Error is not null || !LinesOf(actual).SequenceEqual(LinesOf(expected)))
                differences.Add($"{statement}: {actual.Error?.Message} {actual.Rows.Count} rows for {expected.Rows.Count}");
        }

        static IEnumerable<string> LinesOf(Outcome outcome) => outcome.ToString().Split('\n').Skip(1).Order(StringComparer.Ordinal);
    }
}
