using System.Text;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Cluster;

/// <summary>Counts the bytes that a node holds or allocates for work that is larger than its share of the memory.</summary>
[NonParallelizable]
public sealed class MemoryUseTests
{
    private const long MiB = 1024 * 1024;

    [Test]
    public async Task An_index_scan_fetches_wide_rows_in_small_batches_even_if_it_needs_few_columns()
    {
        await using ShardForgeCluster node = await OpenAsync(folder: null, mebibytes: 256);
        await using ShardForgeConnection session = await node.OpenAsync($"{Load(rows: 350, width: 64_000)}; set enable_seqscan = off");
        long least = long.MaxValue;
        for (int run = 0; run < 3; run++)
        {
            long before = GC.GetTotalAllocatedBytes(precise: true);
            Assert.That(await session.RunAsync("select id from w where k > 0 and n = 0 order by k offset 89 limit 1"), Is.EqualTo("90"));
            least = Math.Min(least, GC.GetTotalAllocatedBytes(precise: true) - before);
        }

        Assert.That(least, Is.LessThan(14 * MiB), "the 90 rows have 5.5 MiB");
    }

    [Test]
    public async Task A_copied_row_that_is_staged_and_published_allocates_little()
    {
        const int Rows = 40_000;
        using TempFolder folder = new();
        await using ShardForgeCluster node = await OpenAsync(folder, mebibytes: 1_024);
        await using ShardForgeConnection session =
            await node.OpenAsync("create table c (id bigint primary key, a int, note text); create index on c (a)");
        node.Staging().BufferBytes = MiB / 2;
        using MemoryStream lines = new(Encoding.UTF8.GetBytes(
            string.Concat(Enumerable.Range(0, Rows).Select(static id => $"{id}\t{id * 7_919L % 1_000_003}\tnote number {id}\n"))));

        long before = GC.GetTotalAllocatedBytes(precise: true);
        await session.CopyFromAsync("copy c from stdin", lines);
        await node.UntilPublishedAsync();
        Assert.That((GC.GetTotalAllocatedBytes(precise: true) - before) / Rows, Is.LessThan(1_500));
    }

    [Category("Slow")]
    [Test]
    public async Task Returned_rows_wait_in_a_file()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await OpenAsync(folder, mebibytes: 256);
        await using ShardForgeConnection session = await node.OpenAsync($"{Load(rows: 10_000, width: 4_000)}; set work_mem = '1MB'");
        await using ShardForgeCommand command = new("delete from w returning body", session) { CommandTimeout = 0 };
        long before = GC.GetTotalMemory(forceFullCollection: true), count = 0;
        await using (ShardForgeDataReader reader = await command.ExecuteReaderAsync())
        {
            Assert.That(GC.GetTotalMemory(forceFullCollection: true) - before, Is.LessThan(32 * MiB), "the strings have 76 MiB");
            while (await reader.ReadAsync())
                count += reader.GetString(0).Length;
        }

        Assert.That(count, Is.EqualTo(40_000_000));
        await using ShardForgeCommand unread = new("insert into w select generate_series(1, 20000) returning *", session);
        unread.CommandTimeout = 0;
        await unread.ExecuteScalarAsync();
        Assert.That((await PartAsync(node, "statements")).Bytes, Is.Zero);
    }

    [Category("Slow")]
    [Test]
    public async Task The_scan_of_a_change_leaves_most_of_the_block_cache_alone()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await OpenAsync(folder, mebibytes: 256);
        await node.RunAsync(Load(rows: 8_000, width: 4_000));
        await node.Admin.CompactAsync();

        // No row is changed, because the work that follows a change reads blocks too, at times that vary.
        await node.RunAsync("delete from w where n = 1");
        Assert.That((await PartAsync(node, "block cache")).Bytes, Is.LessThan(20 * MiB), "the rows have 30 MiB");
    }

    [Category("Slow")]
    [Test]
    public async Task A_merge_can_exceed_the_memory_of_statements_and_transactions()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await OpenAsync(folder, mebibytes: 64);
        await node.RunAsync(Load(rows: 4_000, width: 4_000));

        Assert.That(await node.RunAsync("""
            merge into w using generate_series(1, 5000) s on id = s
            when matched then update set n = 1 when not matched then insert values (s, s, 1, '');
            select sum(n) from w
            """), Is.EqualTo("5000"));
    }

    [Category("Slow")]
    [Test]
    public async Task The_page_caches_of_all_SQLite_connections_share_the_budget_of_the_block_cache()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await OpenAsync(folder, mebibytes: 64, StorageEngines.Sqlite());
        await node.RunAsync(Load(rows: 8_000, width: 4_000));
        Assert.That(await node.RunAsync("select sum(length(body)) from w"), Is.EqualTo("32000000"));

        MemoryPart cache = await PartAsync(node, "block cache");
        Assert.That(cache.Bytes, Is.InRange(MiB, cache.LimitBytes!.Value * 5 / 4));
    }

    private static string Load(int rows, int width) => $"""
        begin; create table w (id int primary key, k int, n int, body text); create index on w (k);
        insert into w select i, i, 0, repeat('x', {width}) from generate_series(1, {rows}) i; commit
        """;

    private static async Task<ShardForgeCluster> OpenAsync(string? folder, int mebibytes, IStorageEngineFactory? engine = null) =>
        await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = folder,
            Durable = false,
            ShardCount = 4,
            MemoryBytes = mebibytes * MiB,
            StorageEngine = engine ?? StorageEngines.Lsm(),
            OperationTimeout = SqlCalls.Limit,
        });

    private static async Task<MemoryPart> PartAsync(ShardForgeCluster node, string name) =>
        (await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.Memory.Single(part => part.Name == name);
}
