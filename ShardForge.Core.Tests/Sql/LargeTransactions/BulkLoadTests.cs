using System.Globalization;
using System.Text;
using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.LargeTransactions;

/// <summary>Counts the bytes that a load and a rewrite write, and cuts the power while a load frees its staged rows.</summary>
[Category("Slow")]
public sealed class BulkLoadTests
{
    private const int RowCount = 48_000, RowBytes = 1_016;
    private const string Sum = "select count(*), sum(id), sum(length(body)) from t";
    private const string Whole = "48000|1151976000|48000000";

    private static readonly ShardForgeConfig s_config = new()
    {
        DataDirectory = "/db",
        ShardCount = 1,
        OperationTimeout = SqlCalls.Limit,
        StorageEngine = StorageEngines.Lsm(new() { MemtableBytes = 2 << 20, TableBytes = 4 << 20, LevelBaseBytes = 8 << 20 }),
    };

    [Test]
    public async Task Loaded_and_rewritten_rows_pass_through_no_compaction()
    {
        FaultyFileSystem files = new();
        long written = 0;
        files.BeforeOperation = next => Interlocked.Add(ref written,
            next.Kind == FileOperationKind.Write && next.Path.EndsWith(".sst", StringComparison.Ordinal) ? next.Bytes : 0);
        await using ShardForgeCluster node = await OpenAsync(files);

        await LoadAsync(node);
        Assert.That(await CountWritesAsync(), Is.InRange(1.9, 3), "once staged and once published");
        await node.RunAsync("alter table t alter k type numeric");
        Assert.That(await CountWritesAsync(), Is.InRange(0.9, 2));
        Assert.That(await node.RunAsync(Sum), Is.EqualTo(Whole));
        await node.AssertIndexesAgreeAsync();

        async Task<double> CountWritesAsync()
        {
            await node.UntilPublishedAsync();
            await SqlCalls.UntilAsync(() => Task.FromResult(node.Node.Replicas.All(static replica =>
                replica.Engine.GetStatistics() is { CompactionsRunning: 0, CompactionDebtBytes: 0 })), "the compactions to end");
            return (double)Interlocked.Exchange(ref written, 0) / (RowCount * RowBytes);
        }
    }

    [Test]
    public async Task R89_Published_rows_are_freed_before_the_end_and_a_power_cut_then_loses_none([Values] bool waitsForPurge)
    {
        FaultyFileSystem files = new();
        await using (ShardForgeCluster node = await OpenAsync(files))
        {
            node.AllowPublishing(steps: 70);
            await LoadAsync(node);
            await SqlCalls.UntilAsync(
                () => Task.FromResult(node.Node.Replicas.Any(static replica => replica.Publisher.StepsLeft == 0)), "the steps");
            Assert.That(node.CountStaged(), Is.InRange(RowCount, (2 * RowCount) - 1));
            Assert.That(await node.RunAsync(Sum), Is.EqualTo(Whole));

            if (waitsForPurge)
            {
                await SqlCalls.UntilAsync(() => Task.FromResult(
                    node.Node.Replicas.Sum(static replica => replica.Engine.GetStatistics().DiskBytes) < 1.6 * RowCount * RowBytes
                    && node.Node.Replicas.All(static replica => replica.Engine.GetStatistics().RangeDeletes == 0)), "the purge");
            }

            files.PowerOff();
        }

        files.PowerOn(seed: 1);
        await using ShardForgeCluster restarted = await OpenAsync(files);
        Assert.That(await restarted.RunAsync(Sum), Is.EqualTo(Whole));
        await restarted.UntilPublishedAsync();
        Assert.That((await restarted.RunAsync(Sum), restarted.CountStaged()), Is.EqualTo((Whole, 0)));
        await restarted.AssertIndexesAgreeAsync();
    }

    private static Task<ShardForgeCluster> OpenAsync(FaultyFileSystem files) =>
        ShardForgeCluster.OpenAsync(s_config, new NodeEnvironment { FileSystem = files, DiskReserveBytes = 0 }, CancellationToken.None);

    private static async Task LoadAsync(ShardForgeCluster node)
    {
        await node.RunAsync("create table t (id bigint primary key, k bigint, body bytea); create index on t (k)");
        Random random = new(1);
        byte[] body = new byte[1_000];
        using MemoryStream lines = new();
        for (int id = 0; id < RowCount; id++)
        {
            random.NextBytes(body);
            lines.Write(Encoding.UTF8.GetBytes(
                string.Create(CultureInfo.InvariantCulture, $"{id}\t{random.NextInt64()}\t\\\\x{Convert.ToHexString(body)}\n")));
        }

        lines.Position = 0;
        await using ShardForgeConnection session = await node.OpenAsync("select 1");
        await session.CopyFromAsync("copy t from stdin", lines);
    }
}
