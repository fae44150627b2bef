using System.Collections.Concurrent;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests when flushes and compactions start.</summary>
public sealed class CompactionTimingTests
{
    [Test]
    public async Task One_worker_is_kept_for_flushes_and_disposal_waits_for_running_jobs_and_discards_the_others()
    {
        using BackgroundWorkers workers = new(threadsMax: 2);
        TaskCompletionSource release = new();
        ConcurrentQueue<string> jobs = new();
        workers.Enqueue(() =>
        {
            jobs.Enqueue("compaction");
            release.Task.Wait(HealthWaits.Patience);
        }, urgent: false);
        workers.Enqueue(() => jobs.Enqueue("second compaction"), urgent: false);
        await TestData.UntilAsync(() => !jobs.IsEmpty, HealthWaits.Patience, "a compaction runs");
        workers.Enqueue(() => jobs.Enqueue("flush"), urgent: true);
        await TestData.UntilAsync(() => jobs.Count > 1, HealthWaits.Patience, "a second job runs");

        Task disposal = Task.Run(workers.Dispose);
        await TestData.UntilAsync(() => !workers.Enqueue(static () => { }, urgent: false), HealthWaits.Patience, "jobs are refused");
        await Task.Delay(20);
        bool hasWaited = !disposal.IsCompleted;
        release.SetResult();
        await disposal;
        Assert.That(hasWaited);
        Assert.That(jobs, Is.EqualTo(new[] { "compaction", "flush" }));
    }

    [Test]
    public async Task Compactions_left_from_the_last_run_start_late_unless_writers_would_stall([Values] bool wouldStall)
    {
        await using HandDrivenLsm lsm = new();
        await lsm.OpenAsync();
        for (int table = 0; table < 3; table++)
            await lsm.AddTableAsync(0, 5);
        FakeTimeProvider time = new();
        lsm.Context = lsm.Context with { TimeProvider = time };
        lsm.Options = lsm.Options with { LevelZeroTables = 2, LevelZeroSlowdownTables = wouldStall ? 3 : 4 };
        await lsm.OpenAsync();
        if (!wouldStall)
        {
            await Task.Delay(30);
            Assert.That(lsm.Engine.GetStatistics().Levels[0].Files, Is.EqualTo(3));
            time.Advance(TimeSpan.FromMinutes(1));
        }

        await lsm.UntilTablesAsync(1);
    }

    [Test]
    public async Task An_empty_range_is_only_flushed_and_a_finished_manual_compaction_ends_the_postponement()
    {
        await using HandDrivenLsm lsm = new();
        lsm.Options = lsm.Options with { LevelZeroTables = 2 };
        await lsm.OpenAsync();
        lsm.Engine.PostponeCompactions(TimeSpan.FromHours(1));
        await lsm.AddTableAsync(0, 5);
        await lsm.PutAsync(0, 5);
        await lsm.Engine.CompactAsync(KeyRange.Between(KeyOf(2), KeyOf(2)));
        await Task.Delay(30);
        long flushed = lsm.Engine.GetStatistics().Levels[0].Bytes;
        Assert.That(lsm.Engine.GetStatistics().Levels[0].Files, Is.EqualTo(2));

        await lsm.Engine.CompactAsync();
        StorageLevelStatistics last = lsm.Engine.GetStatistics().Levels[^1];
        Assert.That((last.BytesRead, last.BytesWritten), Is.EqualTo((flushed, last.Bytes)));
        await lsm.AddTableAsync(0, 5);
        await lsm.AddTableAsync(0, 5);
        await lsm.UntilTablesAsync(1);
    }
}
