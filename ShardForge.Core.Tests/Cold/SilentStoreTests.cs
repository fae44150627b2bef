using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>An object store that accepts reads and does not answer them. Here the reads never time out.</summary>
public sealed class SilentStoreTests
{
    private const int Keys = 1_000;

    [Test]
    public async Task A_thread_that_waits_for_the_store_does_not_delay_the_freeing_of_memory([Values] bool scans)
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        await using ShardForgeCluster db = await OpenColdAsync(folder, store);
        IStorageEngine engine = db.Node.Replicas.Single().Engine;
        TaskCompletionSource silence = store.FallSilent();
        Task<bool> read = Task.Factory.StartNew(
            Read, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        try
        {
            await TestData.UntilAsync(() => store.UnansweredCount > 0, HealthWaits.Patience, "the read waits");
            Retired retired = new();
            ReadEpoch.Retire(retired);
            await retired.Task.WaitAsync(HealthWaits.Patience);

            // The read must hold what it searches, although that is replaced meanwhile.
            await db.PutAsync("new", "1");
            await engine.FlushAsync();
        }
        finally
        {
            silence.SetResult();
        }

        Assert.That(await read);

        bool Read()
        {
            if (!scans)
                return MvccReader.Read(engine, KeyOf(500), Timestamp.Max).Value.AsSpan().SequenceEqual(ValueOf(500));
            using IStorageIterator entries = engine.Scan(KeyRange.All);
            int count = 0;
            while (entries.MoveNext())
                count++;
            return count >= Keys;
        }
    }

    [Test]
    public async Task A_scan_does_not_block_its_caller_and_can_be_cancelled()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        await using ShardForgeCluster db = await OpenColdAsync(folder, store);
        TaskCompletionSource silence = store.FallSilent();
        using CancellationTokenSource stop = new();
        Task check = db.CheckAsync(Keys);
        Task<int> cancelled = db.ScanAsync(KeyRange.From(KeyOf(500)), cancellationToken: stop.Token).CountAsync(stop.Token).AsTask();
        try
        {
            await TestData.UntilAsync(() => store.UnansweredCount > 1, HealthWaits.Patience, "the scans wait");
            await stop.CancelAsync();
            await Assert.ThatAsync(() => cancelled.WaitAsync(HealthWaits.Patience), Throws.InstanceOf<OperationCanceledException>());
        }
        finally
        {
            silence.SetResult();
        }

        await check;
    }

    private static async Task<ShardForgeCluster> OpenColdAsync(string folder, FlakyStore store)
    {
        ShardForgeCluster db = await OpenAsync(ConfigOf(folder, store), Quick with { ColdReadTimeout = TimeSpan.FromHours(1) });
        await db.FillAsync(Keys);
        await db.CoolAsync();
        return db;
    }

    private sealed class Retired() : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), IRetired
    {
        public void OnUnreachable() => SetResult();
    }
}
