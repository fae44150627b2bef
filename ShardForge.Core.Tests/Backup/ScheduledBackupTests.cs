using Microsoft.Extensions.Configuration;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Cli;
using ShardForge.Hosting;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the backups and the archive that the cluster settings <c>backup.*</c> ask for.</summary>
public sealed class ScheduledBackupTests
{
    [Test]
    [Category("Slow")]
    public async Task Backups_and_the_archive_continue_after_a_restart()
    {
        using TempFolder data = new(), folder = new();
        ShardForgeConfig config = new ConfigurationBuilder().AddInMemoryCollection(new Dictionary<string, string?>
        {
            ["ShardForge:DataDirectory"] = data,
            ["ShardForge:ShardCount"] = "2",
            ["ShardForge:OperationTimeout"] = "00:01:30",
            ["ShardForge:BackupStores:nas:Folder"] = folder,
            ["ShardForge:BackupStores:nas:Passphrase"] = "open sesame",
        }).Build().GetShardForgeConfig();
        Assert.That(config.BackupStores["nas"].ToString(), Does.Not.Contain("sesame"));
        await using (ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config))
        {
            Assert.That((await ToolRun.CallAsync("backup", "now", "--data", data)).Error, Does.Contain("backup.store is none"));
            await first.PutAsync("a", "1");
            await first.Settings.SetAsync(ClusterSetting.BackupArchive, true);
            await first.Settings.SetAsync(ClusterSetting.BackupStore, "nas");
            await UntilAsync(
                first, static overview => overview.Backups is [{ } made] && overview.NextDue > made.At, "the first backup is recorded");
        }

        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config);
        await db.PutAsync("b", "2");
        DateTimeOffset written = (await db.Node.Client.TakeTimestampAsync(CancellationToken.None)).Time;
        BackupOverview archived = await UntilAsync(
            db, overview => overview is { NextDue: not null, Restorable: [{ } range] } && range.Until > written,
            "the archive has the write");
        Assert.That(archived.Backups, Has.Count.EqualTo(1), "the next backup is not due yet");
        Assert.That(archived.NextDue, Is.EqualTo(archived.Backups[0].At.AddDays(1)));
        await using ShardForgeCluster copy = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, OperationTimeout = SqlCalls.Limit });
        await copy.RestoreAsync(new FolderObjectStore(folder),
            new RestoreOptions { Chain = "scheduled", Encryption = BackupEncryption.FromPassphrase("open sesame") });
        Assert.That(await TestData.ScanAsync(copy, KeyRange.All), Is.EqualTo(new[] { "a=1", "b=2" }));

        await ToolRun.ReadAsync("backup", "now", "--data", data);
        ToolRun status = await ToolRun.CallAsync("backup", "status", "--data", data);
        Assert.That(status.Code, Is.EqualTo(ExitCode.Done), status.Error);
        Assert.That(status.Output.Split('\n')[..2].Select(static line => line.Split('\t')[1]), Is.EqualTo(new[] { "increment", "full" }));
        Assert.That(status.Error, Does.Contain("Any time from"));
    }

    [Category("Slow")]
    [Test]
    public async Task Another_node_takes_over_when_the_one_that_is_making_a_backup_dies()
    {
        TaskCompletionSource isWriting = new(TaskCreationOptions.RunContinuationsAsynchronously), mayWrite = new();
        MemoryStore store = new()
        {
            Writing = async (name, bytes) =>
            {
                if (name.Contains("/claims/", StringComparison.Ordinal) || !isWriting.TrySetResult())
                    return bytes;
                await mayWrite.Task;
                throw new IOException("The node is dead.");
            },
        };
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            ShardCount = 1,
            Durable = false,
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Store = store } },
        });
        await TestData.UntilServedAsync(() => cluster[0].Settings.SetAsync(ClusterSetting.BackupStore, "main"));
        await isWriting.Task.WaitAsync(SqlCalls.Limit);
        BackupOverview running = await UntilAsync(
            cluster[0], static overview => overview.RunningOn is not null || overview.Backups.Count > 0, "a node backs up");
        int dead = running.RunningOn is { } node ? node[^1] - '1' : 0;
        Task killed = cluster.KillAsync(dead);
        await Task.Run(mayWrite.SetResult);
        await killed;
        await UntilAsync(
            cluster[(dead + 1) % 3], static overview => overview is { Backups.Count: > 0, RunningOn: null, Problems: [] }, "the takeover");
    }

    [Category("Slow")]
    [Test]
    public async Task A_store_that_a_node_has_lost_is_reported()
    {
        using TempFolder folder = new();
        await using (ShardForgeCluster before = await OpenWithAsync("old"))
            await before.Settings.SetAsync("backup.store", "old");
        await using ShardForgeCluster db = await OpenWithAsync("new");
        BackupOverview unknown = await UntilAsync(db, static overview => overview.Store == "old", "the setting");
        Assert.That(unknown.Problems, Has.One.Contains("has no backup store named 'old'"));
        Assert.That((await db.Admin.BackupNowAsync(dryRun: true)).IsPossible, Is.False);

        Task<ShardForgeCluster> OpenWithAsync(string name) => ShardForgeCluster.OpenAsync(new()
        {
            DataDirectory = folder,
            ShardCount = 1,
            BackupStores = new Dictionary<string, BackupStoreOptions> { [name] = new() { Store = new MemoryStore() } },
        });
    }

    [Test]
    public async Task A_failing_store_is_reported_until_it_works_again_and_old_backups_are_pruned()
    {
        MemoryStore store = new() { Writing = static (_, _) => throw new IOException("The bucket is full.") };
        await using ShardForgeCluster db = await OpenAsync(store);
        await db.Settings.SetAsync("backup.store", "main");
        BackupOverview failed = await UntilAsync(db, static overview => overview.Problems.Any(
            static problem => problem.Contains("The bucket is full.", StringComparison.Ordinal)), "the failure is reported");
        Assert.That(failed.Problems.Single(), Does.StartWith("A backup to 'main' is overdue: there has been none."));
        await TestData.UntilAsync(() => db.GetStatus() is { Health: ClusterHealth.Degraded } status
            && status.Problems.Contains(failed.Problems[0]), SqlCalls.Limit, "the failure is a health problem");

        store.Writing = null;
        await db.Settings.SetAsync("backup.retention", "1ms");
        await db.Settings.SetAsync("backup.full-interval", "1s");
        await db.Settings.SetAsync("backup.interval", "1s");
        string first = (await UntilAsync(db, static overview => overview is { Backups.Count: > 0, Problems: [] }, "a backup"))
            .Backups[^1].Name;
        await UntilAsync(db, overview => overview.Backups is [_, ..] && overview.Backups.All(backup => backup.Name != first), "pruning");
    }

    [Category("Slow")]
    [Test]
    public async Task The_schedule_does_not_take_over_the_chain_of_another_cluster()
    {
        MemoryStore store = new();
        await using (ShardForgeCluster other = await OpenAsync(store))
            await other.BackupAsync(store, new BackupOptions { Chain = "scheduled" });
        await using ShardForgeCluster db = await OpenAsync(store);
        await db.Settings.SetAsync("backup.full-interval", "1s");
        await db.Settings.SetAsync("backup.archive", "on");
        await db.Settings.SetAsync("backup.store", "main");
        BackupOverview refused = await UntilAsync(
            db, static overview => overview is { Problems.Count: 2, NextDue: not null }, "backup and archive are refused");
        Assert.That(refused.Problems, Has.One.Contains("The archive to 'main' has stopped.").And.All.Contains("another cluster"));

        // By then the schedule wants a full backup, which must be refused as well.
        await TestData.UntilAsync(() => DateTimeOffset.UtcNow > refused.NextDue!.Value.AddSeconds(1), "a full backup is due");
        await Assert.ThrowsAsync<ConfigurationException>(() => db.Admin.BackupNowAsync());
        Assert.That((await db.Admin.BackupNowAsync(full: true)).IsDone);
        await UntilAsync(db, static overview => overview is { Backups.Count: 2, Problems: [] }, "the chain is taken over");
    }

    [Test]
    public async Task A_store_that_has_lost_its_backups_is_not_shown_as_merely_empty()
    {
        using TempFolder root = new();
        string parent = Path.Combine(root, "mount");
        await using ShardForgeCluster db = await OpenAsync(new FolderObjectStore(Path.Combine(parent, "backups")));
        await db.Settings.SetAsync("backup.store", "main");
        await UntilAsync(db, static overview => overview.Backups is [{ } made] && overview.NextDue > made.At, "the first backup");

        Directory.Move(parent, Path.Combine(root, "elsewhere"));
        await File.WriteAllTextAsync(parent, "");
        BackupOverview lost = await UntilAsync(db, static overview => overview.NextDue is not null, "the schedule's record");
        Assert.That(lost.ListingError, Does.Contain("has no backups, although one was made"));
    }

    [Test]
    public async Task Invalid_stores_and_settings_are_refused()
    {
        foreach (BackupStoreOptions options in new BackupStoreOptions[] { new(), new() { Folder = "relative" } })
        {
            await Assert.ThrowsAsync<ConfigurationException>(() => ShardForgeCluster.OpenAsync(
                new() { Durable = false, BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = options } }));
        }

        await using ShardForgeCluster db = await OpenAsync(new MemoryStore());
        await Assert.ThrowsAsync<ConfigurationException>(() => db.Settings.SetAsync("backup.store", "s3://key:secret@bucket"));
        await Assert.ThrowsAsync<ConfigurationException>(() => db.Settings.SetAsync("backup.interval", "0s"));
        await Assert.ThrowsAsync<ConfigurationException>(() => db.Settings.SetAsync("backup.archive", "maybe"));
    }

    [Test]
    public async Task A_node_whose_clock_is_ahead_judges_backups_and_holds_by_the_time_of_the_cluster()
    {
        JumpingTime[] clocks = [new(), new(), new()];
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 1,
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
            TimeProviderOf = node => clocks[node],
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Store = new MemoryStore() } },
        });
        await TestData.UntilServedAsync(() => cluster[0].Settings.SetAsync(ClusterSetting.BackupStore, "main"));
        int ahead = cluster[0].GetStatus().Metadata!.LeaderNodeId == cluster[0].NodeId ? 1 : 0;
        ShardForgeCluster node = cluster[ahead];
        await UntilAsync(node, static overview => overview is { Backups.Count: > 0, RunningOn: null }, "a backup");
        await TestData.UntilAsync(() => node.GetStatus().Holds.Count > 0, SqlCalls.Limit, "the chain's hold is known");

        clocks[ahead].JumpWall(TimeSpan.FromDays(400));
        await TestData.UntilAsync(() => node.GetStatus().ClockOffset < TimeSpan.FromDays(-1), SqlCalls.Limit, "the offset is measured");
        Assert.That((await node.Admin.GetBackupsAsync()).Problems, Is.Empty);
        Assert.That(node.GetStatus().Holds, Is.Not.Empty);
        await node.Admin.BackupNowAsync();
        BackupOverview both = await UntilAsync(node, static overview => overview is { Backups.Count: 2 }, "a second backup");
        Assert.That(both.Backups.Select(static each => each.Name), Has.One.Contains("-incr-"));
    }

    private static Task<ShardForgeCluster> OpenAsync(IObjectStore store) => ShardForgeCluster.OpenAsync(new ShardForgeConfig
    {
        Durable = false,
        ShardCount = 1,
        OperationTimeout = SqlCalls.Limit,
        BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Store = store } },
    });

    private static async Task<BackupOverview> UntilAsync(ShardForgeCluster node, Func<BackupOverview, bool> holds, string what)
    {
        BackupOverview? last = null;
        await SqlCalls.UntilAsync(async () => holds(last = await node.Admin.GetBackupsAsync()), what);
        return last!;
    }
}
