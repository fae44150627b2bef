using System.Data.Common;
using System.Diagnostics;
using ShardForge.Backup;
using ShardForge.Metadata.History;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Cluster;

/// <summary>A single node that nobody uses stops writing, and its history ages nevertheless (R181).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class IdleNodeTests
{
    private static readonly TimeSpan s_window = TimeSpan.FromMinutes(10);

    [Test]
    [Category("Slow")]
    public async Task A_single_idle_node_stops_writing_and_serves_afterwards([Values] bool hasScheduledBackups)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = new() { Folder = folder } } });
        if (hasScheduledBackups)
        {
            await db.Settings.SetAsync(ClusterSetting.BackupInterval, TimeSpan.FromMinutes(1));
            await db.Settings.SetAsync(ClusterSetting.BackupStore, "nas");
        }

        await ExecuteAsync("create table t (id int primary key); insert into t values (1)");

        // The slowest job that could write has a round every ten seconds.
        long begun = Stopwatch.GetTimestamp(), since = begun;
        for (long flushes = -1; Stopwatch.GetElapsedTime(since) < TimeSpan.FromSeconds(12); await Task.Delay(200))
        {
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(TimeSpan.FromMinutes(2)), "The node keeps writing.");
            if (db.Node.Work.Flushes is var now && now != flushes)
                (flushes, since) = (now, Stopwatch.GetTimestamp());
        }

        // Listing the folder does not wake the node.
        if (hasScheduledBackups)
        {
            await SqlCalls.UntilAsync(
                async () => await Backups.ListAsync(new FolderObjectStore(folder)).CountAsync() > 1, "the second backup");
        }

        Assert.That(await ExecuteAsync("insert into t values (2)"), Is.EqualTo(1));

        async Task<int> ExecuteAsync(string text)
        {
            await using DbCommand command = db.Sql.CreateCommand(text);
            return await command.ExecuteNonQueryAsync();
        }
    }

    [Test]
    public void Collection_slows_down_after_the_last_write_and_stops_once_that_has_left_the_window()
    {
        IdlePace pace = new();
        long applied = 100;
        List<int> rounds = [];
        for (int second = 0; second <= 7_200; second += 10)
        {
            applied += second is 20 or 7_200 ? 5 : 0;
            if (!pace.IsDue(TimeSpan.FromSeconds(second), applied, shardCount: 4, s_window, s_window))
                continue;
            rounds.Add(second);
            applied += 4;
        }

        Assert.That(rounds, Is.EqualTo([0, 20, 170, 320, 470, 620, 770, 920, 1_070, 1_220, 7_200]));
    }

    [Test]
    public void Idle_time_ages_history_and_a_pause_of_the_process_does_not()
    {
        HistoryAge age = new();
        Timestamp window = At(1_000);
        for (int second = 1_005; second <= 2_000; second += 5)
            age.NoteRunning(window, At(second));
        age.NoteRunning(window, At(9_000));
        age.NoteWindow(window, At(9_012));

        Assert.That(age.Before(At(9_010), s_window), Is.EqualTo(At(2_000 - 590)));

        static Timestamp At(int second) => new((ulong)second * 1_000 << Timestamp.CounterBits);
    }
}
