using ShardForge.Backup;
using ShardForge.Backup.Schedule;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>A copy of a data directory leaves the backups and the disks of its original alone (R268).</summary>
[Category("Slow")]
public sealed class CopiedDirectoryTests
{
    [Test]
    public async Task R268_A_copy_makes_no_scheduled_backup_until_it_is_told_to_take_the_chain_over()
    {
        using TempFolder original = new(), copy = new();
        MemoryStore store = new();
        ShardForgeConfig config = new()
        {
            DataDirectory = original,
            ShardCount = 1,
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = new() { Store = store } },
        };
        for (int run = 0; run < 2; run++)
        {
            await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config);
            await first.Admin.SetSettingAsync("backup.store", "nas");
            await first.Admin.BackupNowAsync();
        }

        Copy(original, copy);
        int made = await Backups.ListAsync(store).CountAsync();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config with { DataDirectory = copy });
        await db.Admin.SetSettingAsync("backup.interval", "1s");
        await db.UntilProblemAsync(HealthProblemKinds.BackupOverdue, static each => each.Text.Contains("copied", StringComparison.Ordinal));
        await Assert.ThatAsync(() => db.Admin.BackupNowAsync(), Throws.InvalidOperationException.With.Message.Contains("--full"));
        Assert.That(await Backups.ListAsync(store).CountAsync(), Is.EqualTo(made));

        await db.Admin.BackupNowAsync(full: true);
        await HealthWaits.EventuallyAsync(async () => await Backups.ListAsync(store).CountAsync() > made + 1, "the schedule goes on");
    }

    [Test]
    public async Task R268_A_directory_that_was_moved_on_its_machine_goes_on_with_its_backups()
    {
        using TempFolder root = new();
        string original = Path.Combine(root, "original"), moved = Path.Combine(root, "moved");
        MemoryStore store = new();
        ShardForgeConfig config = new()
        {
            DataDirectory = original,
            ShardCount = 1,
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = new() { Store = store } },
        };
        await using (ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config))
        {
            await first.Admin.SetSettingAsync("backup.store", "nas");
            await first.Admin.BackupNowAsync();
        }

        Directory.Move(original, moved);
        int made = await Backups.ListAsync(store).CountAsync();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config with { DataDirectory = moved });
        await db.Admin.SetSettingAsync("backup.interval", "1s");
        await HealthWaits.EventuallyAsync(async () => await Backups.ListAsync(store).CountAsync() > made, "the schedule goes on");
    }

    [Test]
    public void R268_A_cluster_that_moves_node_by_node_keeps_its_schedule() =>
        Assert.That(Serve("a@1", "b@1", "a@2", "b@1", "a@2", "b@2", "a@2", "b@2"),
            Is.EqualTo([true, true, false, true, true, false, true, true]));

    [Test]
    public void R268_A_node_that_joins_a_copy_does_not_serve_its_schedule() =>
        Assert.That(Serve("a@1", "a@2", "b@2", "a@2", "b@2"), Is.EqualTo([true, false, false, false, false]));

    [Test]
    public async Task R268_A_copy_does_not_start_on_the_disks_of_an_original_that_still_exists([Values] bool listsThem)
    {
        using TempFolder root = new();
        string original = Path.Combine(root, "original"), copy = Path.Combine(root, "copy");
        ShardForgeConfig config = new() { DataDirectory = original, ShardCount = 1, ShardDirectories = [Path.Combine(root, "disk")] };
        await using (ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config))
            await first.PutAsync("key", "value");
        Copy(original, copy);
        config = config with { DataDirectory = copy, ShardDirectories = listsThem ? config.ShardDirectories : [] };

        await Assert.ThatAsync(
            () => ShardForgeCluster.OpenAsync(config), Throws.TypeOf<ConfigurationException>().With.Message.Contains("is a copy of"));
        Directory.Move(original, Path.Combine(root, "old"));
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config);
        Assert.That(await db.GetStringAsync("key"), Is.EqualTo("value"));
    }

    /// <summary>Runs one round of each node, written as <c>instance@place</c>, and returns whether it may make a backup.</summary>
    private static List<bool> Serve(params string[] rounds)
    {
        ScheduleRecord record = new("nas", "scheduled", DateTimeOffset.UnixEpoch);
        List<bool> served = [];
        foreach (string[] round in rounds.Select(static each => each.Split('@')))
        {
            record = ScheduleClaim.Review(record, new ScheduleClaim(round[0], round[1], static _ => false), takesOver: false);
            served.Add(record.Displaced is null);
        }

        return served;
    }

    private static void Copy(string from, string to)
    {
        foreach (string path in Directory.GetFiles(from, "*", SearchOption.AllDirectories))
        {
            string target = Path.Combine(to, Path.GetRelativePath(from, path));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(path, target);
        }
    }
}
