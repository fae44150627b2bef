using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>An inverted index never changes an answer. <c>SHARDFORGE_SEED</c> selects the rows, the writes and the queries.</summary>
[Category("Seeded")]
[Spread]
public sealed class SameAnswerTests
{
    private static readonly string[] s_forms =
    [
        "select array_agg(id) from (select id from t where # order by id) s",
        "select array[count(*), sum(id), sum(n)] from t where #",
        "select array_agg(id) from (select id from t where # order by n desc, id limit 7) s",
        "select array_agg(r) from (select RANK r from t where # order by r desc limit 5) s",
        "select array_agg(id) from (select id from t where # order by RANK desc, id limit 5) s",
        "select array[count(*)] from (values (1), (2)) v (x) join t on n > x and #",
    ];

    [TestCase(1, 1, Category = "Slow")]
    [TestCase(3, 1, Category = "Slow")]
    [TestCase(3, 3, Category = "Slow")]
    public async Task Queries_answer_the_same_with_and_without_the_indexes_while_rows_change(int nodes, int replicas)
    {
        const int Rows = 1_200;
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : nodes + replicas;
        int rounds = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 600 : 24;
        await TestContext.Out.WriteLineAsync($"SHARDFORGE_SEED={seed}");
        SearchGenerator make = new(seed);
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = replicas });
        await using ShardForgeConnection reader = await cluster[0].OpenAsync(SearchGenerator.Table);
        await reader.RunAsync($"insert into t values {string.Join(", ", Enumerable.Range(0, Rows).Select(make.Row))}");

        // The indexes are built, and a shard is split, beside the writer.
        using CancellationTokenSource stop = new();
        using SemaphoreSlim turns = new(0);
        Task writing = WriteAsync(cluster[nodes - 1], new SearchGenerator(seed + 1), Rows, turns, stop.Token);
        try
        {
            foreach (string index in SearchGenerator.Indexes)
            {
                turns.Release(3);
                await reader.RunAsync($"create index {(make.Next(2) == 0 ? "concurrently" : "")} on t using {index}");
            }

            for (int round = 0; round < rounds; round++)
            {
                if (round == rounds / 2)
                    await cluster[0].SplitShardAsync(1);
                turns.Release(2);
                await RunRoundAsync(reader, make, Rows);
            }
        }
        finally
        {
            await stop.CancelAsync();
            turns.Release();
            await writing;
        }

        ConsistencyReport report = await cluster[0].Admin.CheckAsync();
        Assert.That(report.Problems, Is.Empty);
        Assert.That(report.IndexEntries, Is.GreaterThan(5 * Rows));
    }

    private static async Task RunRoundAsync(ShardForgeConnection reader, SearchGenerator make, int rows)
    {
        int mode = make.Next(5);
        await reader.RunAsync(mode == 0 ? "begin isolation level serializable" : "begin");
        bool isOpen = mode != 1 || IsDone(await reader.RunAsync(make.Change(rows)).StateAsync());
        for (int i = 0; isOpen && i < 5; i++)
        {
            string form = s_forms[make.Next(s_forms.Length)].Replace("RANK", make.Rank(), StringComparison.Ordinal);
            string condition = form.Contains("ts_rank", StringComparison.Ordinal)
                ? "words @@ 'a | ab'" + (make.Next(3) == 0 ? $" and {make.Condition()}" : "") : make.Condition();

            // One statement has one snapshot, and no index serves a condition inside coalesce.
            string[] answers = (await reader.RunAsync($"select ({form.Replace("#", condition, StringComparison.Ordinal)}), "
                + $"({form.Replace("#", $"coalesce({condition}, false)", StringComparison.Ordinal)})")).Split('|');
            Assert.That(answers[0], Is.EqualTo(answers[1]), $"{form} with {condition}");
        }

        await reader.RunAsync("rollback");
    }

    private static async Task WriteAsync(ShardForgeCluster node, SearchGenerator make, int rows, SemaphoreSlim turns,
        CancellationToken stop)
    {
        await using ShardForgeConnection writer = await node.Sql.OpenConnectionAsync(CancellationToken.None);
        while (await turns.WaitAsync(SqlCalls.Limit, CancellationToken.None) && !stop.IsCancellationRequested)
            IsDone(await writer.RunAsync(make.Change(rows)).StateAsync());
    }

    // The two sessions write the same rows, so either may lose.
    private static bool IsDone(string state)
    {
        Assert.That(state, Is.AnyOf("done", "40001", "40P01", "23505"));
        return state == "done";
    }
}
