using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Schedule;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the archive while its store does not answer, and what it uploads afterwards.</summary>
public sealed class ArchiveBacklogTests
{
    [Test, Category("Slow")]
    public async Task Commits_that_are_too_large_for_the_feed_are_merged_with_the_small_ones_around_them()
    {
        const string State = "select id, n, length(note) from t order by id";
        await using ShardForgeCluster source = await OpenAsync(), target = await OpenAsync();
        await source.RunAsync("create table t (id int primary key, n int, note text)");
        MemoryStore store = await ArchiveLateAsync(source, async () =>
        {
            await source.RunAsync("insert into t values (0, 0), (200, 0), (201, 0), (9999, 0)");
            await source.RunAsync("""
                insert into t select 2 * i, 1, repeat('x', 15000) from generate_series(1, 400) i
                on conflict (id) do update set n = 1
                """);
            await source.RunAsync("update t set n = 2 where id in (100, 101, 201); delete from t where id = 300");
            await source.RunAsync("update t set n = n + 10, note = repeat('y', 15001) where id between 50 and 800");
            await source.RunAsync("update t set n = 3 where id = 400");
        });
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(await target.RunAsync(State), Is.EqualTo(await source.RunAsync(State)));
    }

    [Test, Category("Slow")]
    public async Task A_segment_of_several_tables_loses_no_key_while_the_uploads_are_slow()
    {
        await using ShardForgeCluster source = await OpenAsync(), target = await OpenAsync();
        byte[] value = new byte[256 * 1024];
        new Random(1).NextBytes(value);
        MemoryStore store = await ArchiveLateAsync(source, async () =>
        {
            for (int i = 0; i < 80; i++)
                await source.PutAsync(TestData.Bytes($"{i:D2}"), value);
        });
        RestoreInfo restored = await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That((restored.Keys, restored.Bytes), Is.EqualTo((80L, 80L * (2 + value.Length))));
    }

    [Test, Category("Slow")]
    public async Task Turning_the_scheduled_archive_off_waits_for_its_request_to_the_store([Values] bool isForGood)
    {
        await using ShardForgeCluster db = await OpenAsync();
        MemoryStore store = new();
        int listings = 0;
        store.Listing = () => Task.FromResult(Interlocked.Increment(ref listings));
        await ChainState.ReadAsync(new BackupCatalog(store), "c", default);

        // The start reads the chain once, so the listing after that is the running sender's.
        TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        store.Listing = () => Interlocked.Decrement(ref listings) < 0 ? held.Task : Task.CompletedTask;
        ScheduledArchive archive = new(db.Node.Client, static () => DateTimeOffset.UnixEpoch, NullLogger.Instance);
        await archive.UpdateAsync(
            new NamedStore(store, null), new("main", "c", DateTimeOffset.UnixEpoch), WrittenChain.Ours, obstacle: null, default);
        await TestData.UntilAsync(() => Volatile.Read(ref listings) < 0, SqlCalls.Limit, "the sender's request");
        Task ending = isForGood ? archive.EndAsync(flushes: false) : archive.UpdateAsync(null, null, "", obstacle: null, default);
        await Task.Delay(100);
        bool isEarly = ending.IsCompleted;
        held.SetResult();
        await ending.WaitAsync(SqlCalls.Limit);
        Assert.That(isEarly, Is.False);
    }

    /// <summary>Makes a backup and archives the writes after it. No segment can begin before they have all been made.</summary>
    private static async Task<MemoryStore> ArchiveLateAsync(ShardForgeCluster db, Func<Task> write)
    {
        MemoryStore store = new();
        await db.BackupAsync(store, new BackupOptions { Chain = "c" });
        await using BackupArchive archive = await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await TestData.UntilAsync(() => !archive.RestorableUntil.IsZero, SqlCalls.Limit, "the archive has started");
        store.Writing = static async (name, bytes) =>
        {
            await Task.Delay(name.EndsWith(".sst", StringComparison.Ordinal) ? 200 : 0);
            return bytes;
        };
        Task writing = write();
        store.Listing = async () => await writing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await writing;
        return store;
    }

    private static Task<ShardForgeCluster> OpenAsync() =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
}
