using System.Data.Common;
using ShardForge.Sql;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.Planning;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Window functions over partitions that do not fit into memory.</summary>
/// <remarks><c>SHARDFORGE_SEED</c> selects the generated calls.</remarks>
[Category("Slow")]
public sealed class LargeWindowTests
{
    private static readonly ShardForgeConfig s_small =
        new() { Durable = false, ShardCount = 1, Limits = new() { StatementBytesMax = 4 * 1024 * 1024 } };

    // The first ones have the same result for any order of peers.
    private static readonly string[] s_aggregates =
        ["sum(v)", "count(*)", "min(v)", "max(pad)", "avg(v) filter (where id % 3 > 0)", "bit_xor(v)", "sum(v::float8)"];

    private static readonly string[] s_positional =
    [
        "first_value(id)", "last_value(id)", "nth_value(id, 3)", "nth_value(v, 1 + id % 700)", "row_number()", "ntile(7)", "lag(v)",
        "lead(id, 900, -1)", "lag(id, 1100)", "lead(id, id % 11 - 5)", "lag(id, v)",
    ];

    private static readonly string[] s_ranks = ["rank()", "dense_rank()", "percent_rank()", "cume_dist()"];

    [Category("Seeded")]
    [Test]
    public async Task Generated_calls_match_PostgreSQL_with_a_tiny_work_mem()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        int seed = TestSettings.Number("SHARDFORGE_SEED", 1);
        Random random = new(seed);
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await using DbConnection ours = await node.Sql.OpenConnectionAsync(), theirs = postgres!.Connect();
        List<string> differences = [];
        await CompareAsync("""
            create table t (id int primary key, p int, k int, v int, pad text collate "C");
            insert into t select i, case when i % 5 = 0 then i % 200 end, case when i % 17 > 0 then i * 7919 % 1009 / 3 end,
                case when i % 13 > 0 then i * 104729 % 997 end, repeat(md5(i::text), 10) from generate_series(1, 1500) i
            """);
        await Outcome.OfAsync(ours, "set work_mem = '64kB'");
        for (int i = 0; i < 120; i++)
        {
            string unit = Pick("rows", "range", "groups"), call = Pick([.. s_aggregates, .. s_aggregates, .. s_positional, .. s_ranks]);
            string key = Pick("k", "k desc", "k nulls first", "k desc nulls last", "k / 200");
            bool isTotal = unit == "rows" || s_positional.Contains(call);
            string order = isTotal && unit == "range" ? Pick("id", "id desc") : isTotal ? $"{key}, id" : key;
            string Offset() => Pick("0", "1", "5", "40", "300", "1200");
            string[] bounds =
                ["unbounded preceding", $"{Offset()} preceding", "current row", $"{Offset()} following", "unbounded following"];
            int start = random.Next(4), end = random.Next(Math.Max(start, 1), 5);
            string last = end is 1 or 3 ? $"{Offset()} {bounds[end].Split(' ')[1]}" : bounds[end];
            string window = $"{Pick("", "", "partition by p")} order by {order} {unit} between {bounds[start]} and {last} "
                + Pick("", "", "exclude current row", "exclude group", "exclude ties");
            await CompareAsync("select md5(string_agg(concat(w, '/', length(pad)), ',' order by id)) "
                + $"from (select id, pad, {call} over ({window}) w from t offset 0) s");
        }

        Assert.That(differences, Is.Empty, $"SHARDFORGE_SEED={seed}\n{string.Join('\n', differences.Take(12))}");

        string Pick(params string[] choices) => choices[random.Next(choices.Length)];

        async Task CompareAsync(string statement)
        {
            (Outcome actual, Outcome expected) = (await Outcome.OfAsync(ours, statement), await Outcome.OfAsync(theirs, statement));

            // PostgreSQL fails with "unexpected end of tuplestore" for some frames with EXCLUDE that begin after the partition's end.
            if (expected.Error?.SqlState == "XX000")
                return;
            Assert.That(expected.Error, Is.Null, statement);
            if (actual.ToString() != expected.ToString())
                differences.Add($"{statement}: {actual.Error?.Message}");
        }
    }

    // With quadratic cost, each of these would take hours.
    [TestCase("sum(i) over (order by i)", false, "20000100000")]
    [TestCase("row_number() over (order by i)", false, "200000")]
    [TestCase("lag(i, 2) over (order by i)", false, "199998")]
    [TestCase("last_value(i) over (order by i)", false, "200000")]
    [TestCase("count(*) over (order by i range between 10 preceding and 10 following)", false, "21")]
    [TestCase("count(*) over ()", true, "200000")]
    [TestCase("ntile(10) over (order by i)", true, "10")]
    [TestCase("min(i) over (order by i rows between 99999 preceding and current row)", true, "100001")]
    [TestCase("count(i) over (order by i groups between current row and unbounded following)", true, "200000")]
    [TestCase("count(i) over (order by i rows between unbounded preceding and unbounded following exclude current row)", true, "199999")]
    public async Task A_partition_may_be_larger_than_the_memory_of_its_session(string call, bool spills, string largest)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await using ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(session, "create table t (i int primary key); insert into t select generate_series(1, 200000); analyze t");
        Assert.That(await AnswerAsync(session, $"select max(w) from (select {call} w from t) s"), Does.EndWith($"\n{largest}"));

        // With a limit, the rows come in the order of the key, so only the window could spill.
        await AnswerAsync(session, "set temp_file_limit = 0; set work_mem = 64");
        Assert.That(await AnswerAsync(session, $"select count(w) from (select {call} w from t order by i limit 10000) s"),
            spills ? Is.EqualTo("ERROR 53400") : Does.Not.StartWith("ERROR"));
    }

    [Test]
    public async Task The_values_that_an_aggregate_collects_count_against_the_limit()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_small with { DataDirectory = folder });
        await using ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
        const string Rows = "from generate_series(1, 10000) i, repeat('x', 1000) s";
        Assert.That(await AnswerAsync(session, $"select length(string_agg(s, '') over ()) {Rows} limit 1"), Is.EqualTo("ERROR 53200"));
        Assert.That(await AnswerAsync(session, $"select max(length(w)) from (select string_agg(s, '') over (rows 2 preceding) w {Rows}) q"),
            Does.EndWith("\n3000"));
    }
}
