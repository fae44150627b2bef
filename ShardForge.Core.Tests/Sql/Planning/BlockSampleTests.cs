using System.Globalization;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tests that ANALYZE describes a large table well from some of its blocks. Tiny blocks make a table count as large.</summary>
[Category("Slow")]
[Spread]
public sealed class BlockSampleTests
{
    private const int Rows = 100_000;

    [Test]
    public async Task Cells_do_not_overlap_although_their_bounds_move_between_requests()
    {
        int requests = 0;
        BlockSample? sample = await BlockSample.DrawAsync([], [(0, SlotRange.All)], request =>
        {
            int shift = requests++;
            Random random = new(request.Seed);
            return Task.FromResult<CellAnswer?>(new(64_000, [.. Enumerable.Range(0, request.Count)
                .Select(_ => (10 * random.Next(64_000)) + shift).Select(static start => new[] { KeyOf(start), KeyOf(start + 10) })]));
        }, new Random(1));
        KeyRange[] cells =
            [.. sample!.Cells.Select(static cell => cell.Keys).OrderBy(static keys => keys.Start.ToArray(), ByteOrder.Instance)];
        Assert.That(cells, Has.Length.InRange(3_600, 4_000));
        Assert.That(cells.Zip(cells.Skip(1)).Count(static pair => pair.First.End.Span.SequenceCompareTo(pair.Second.Start.Span) > 0),
            Is.Zero);
    }

    [TestCase(64_000, 1)]
    [TestCase(64_000, 2)]
    [TestCase(8_000, 1)]
    [TestCase(1_000, 1)]
    public async Task Cells_stand_for_all_keys_although_their_number_changes_between_requests(int laterCells, int requestsBefore)
    {
        const int Keys = 640_000;
        int requests = 0;
        BlockSample? sample = await BlockSample.DrawAsync([], [(0, SlotRange.All), (1, SlotRange.All)], request =>
        {
            int cells = request.Shard == 1 && requests++ >= requestsBefore ? laterCells : 32_000, width = Keys / cells;
            Random random = new(request.Seed);
            return Task.FromResult<CellAnswer?>(new(cells, [.. Enumerable.Range(0, request.Count)
                .Select(_ => width * random.Next(cells)).Order().Select(start => new[] { KeyOf(start), KeyOf(start + width) })]));
        }, new Random(1));
        double scale = (double)sample!.CellCount / sample.Cells.Count;
        Assert.That(scale * sample.Cells.Sum(static cell => NumberOf(cell.Keys.End.Span) - NumberOf(cell.Keys.Start.Span)),
            Is.EqualTo(2 * Keys).Within(4).Percent);
        Assert.That(scale * sample.Cells.Where(static cell => NumberOf(cell.Keys.Start.Span) < Keys / 2)
            .Sum(static cell => NumberOf(cell.Keys.End.Span) - NumberOf(cell.Keys.Start.Span)), Is.EqualTo(Keys).Within(20).Percent);

        static int NumberOf(ReadOnlySpan<byte> key) => (key[0] << 16) | (key[1] << 8) | key[2];
    }

    [TestCase(1, false)]
    [TestCase(1, true)]
    [TestCase(3, false)]
    public async Task Estimates_come_close_also_for_clustered_values_and_dead_rows(int nodes, bool staysStaged)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            ShardCount = nodes,
            ReplicationFactor = 1,
            OperationTimeout = SqlCalls.Limit,
            StorageEngine = StorageEngines.Lsm(new() { BlockBytes = 128, MemtableBytes = 1024 * 1024 }),
        });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await using ShardForgeConnection session = await cluster[0].Sql.OpenConnectionAsync();
        await AnswerAsync(session, "create table t (id int primary key, of_five int, of_many int, kind text, rare int, pad text)");
        cluster[0].PausePublishing(staysStaged);
        await AnswerAsync(session, $"""
            insert into t select i, i / 5, i / 500, case when i % 10 < 7 then 'a' else 'b' end, nullif(i % 4, 0), md5(i::text)
            from generate_series(1, {Rows}) i
            """);
        RowServices engine = session.Session.Engine;
        Table table = (await OutdatedIndexes.ReadCatalogAsync(session.Session.Engine)).Tables.Single(static each => each.Name == "t");
        BlockSample sample = (await engine.Monitor.Cluster.SampleAsync(RowSnapshot.RowsOf(table), new Random(1), default))!;
        Assert.That(sample.Cells, Has.Count.InRange(900, sample.CellCount / 15));
        await session.RunAsync("analyze t");
        await RequireRowsAsync(Rows);
        Assert.That(await NumberAsync("select n_distinct from pg_stats where attname = 'id' and tablename = 't'"), Is.EqualTo(-1));
        Assert.That(await DistinctAsync("of_five"), Is.InRange(Rows / 5 / 2, Rows / 5 * 2));
        Assert.That(await DistinctAsync("of_many"), Is.InRange(180, 220));
        Assert.That(await NumberAsync("select most_common_freqs[1] from pg_stats where attname = 'kind' and tablename = 't'"),
            Is.InRange(0.63, 0.77));
        Assert.That(await NumberAsync("select null_frac from pg_stats where attname = 'rare' and tablename = 't'"), Is.InRange(0.2, 0.3));
        Assert.That(await NumberAsync("select (histogram_bounds::text::int[])[51] from pg_stats where attname = 'id' and tablename = 't'"),
            Is.InRange(43_000, 57_000));

        cluster[0].PausePublishing(isPaused: false);
        await AnswerAsync(session, $"delete from t where id <= {Rows / 4}; update t set rare = 1 where id > {Rows / 10 * 9}");
        await session.RunAsync("analyze t");
        await RequireRowsAsync(Rows / 4 * 3);

        // Too few of the cells have rows now, so the table is counted.
        await AnswerAsync(session, "delete from t where id % 1000 > 0");
        await session.RunAsync("analyze t");
        Assert.That(await NumberAsync("select reltuples from pg_class where relname = 't'"), Is.EqualTo(75));

        async Task<double> NumberAsync(string query) =>
            double.Parse((await AnswerAsync(session, query)).Split('\n')[^1], CultureInfo.InvariantCulture);

        Task<double> DistinctAsync(string column) => NumberAsync("select case when n_distinct < 0 then -n_distinct * "
            + $"{Rows} else n_distinct end from pg_stats where attname = '{column}' and tablename = 't'");

        async Task RequireRowsAsync(int count) => Assert.That(await NumberAsync("select reltuples from pg_class where relname = 't'"),
            Is.EqualTo(count).Within(15).Percent);
    }

    private static byte[] KeyOf(int number) => [(byte)(number >> 16), (byte)(number >> 8), (byte)number];
}
