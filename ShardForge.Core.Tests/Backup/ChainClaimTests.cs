using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Backup;

/// <summary>The store tells a cluster from a block snapshot of it that is started at the same path (R268).</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ChainClaimTests
{
    private const string Chain = "scheduled";

    private static readonly string s_path = Path.GetFullPath("/data");

    private readonly MemoryStore _store = new();
    private readonly FaultyFileSystem _disk = new(), _snapshot = new();

    [Test]
    public async Task R268_A_snapshot_leaves_the_chain_of_its_original_alone([Values("idle", "backed up", "stopped")] string since)
    {
        await using ShardForgeCluster original = await OpenScheduledAsync();
        CopyVolume(s_path);
        if (since == "backed up")
            await original.Admin.BackupNowAsync();
        if (since == "stopped")
            await original.DisposeAsync();
        string[] before = await ListAsync(Chain);

        await using ShardForgeCluster copy = await OpenAsync(_snapshot);
        await copy.Settings.SetAsync("backup.retention", "1ms");
        await copy.Settings.SetAsync("backup.full-interval", "1s");
        await copy.Settings.SetAsync("backup.interval", "1s");
        await HealthWaits.EventuallyAsync(
            async () => await copy.Admin.GetBackupsAsync() is { Chain: not Chain, Backups.Count: > 0 }, "the copy has its own chain");
        Assert.That((await copy.Admin.GetBackupsAsync()).Problems, Has.Some.Contains("Another copy"));
        if (since != "stopped")
            await copy.Admin.BackupNowAsync(full: true);
        Assert.That(await ListAsync(Chain), Is.EqualTo(before));

        await using ShardForgeCluster again = since == "stopped" ? await OpenAsync(_disk) : original;
        await again.Admin.BackupNowAsync();
        Assert.That(await again.Admin.GetBackupsAsync(), Has.Property("Chain").EqualTo(Chain).And.Property("Problems").Empty);
    }

    [Test]
    public async Task R268_An_original_that_was_stopped_backs_up_to_a_fork_until_it_takes_its_chain_back()
    {
        await (await OpenScheduledAsync()).DisposeAsync();
        CopyVolume(s_path);
        await using (ShardForgeCluster copy = await OpenAsync(_snapshot))
            await copy.Admin.BackupNowAsync();

        await using ShardForgeCluster original = await OpenAsync(_disk);
        await original.Admin.BackupNowAsync();
        Assert.That((await original.Admin.GetBackupsAsync()).Chain, Does.StartWith($"{Chain}-"));
        await original.Admin.BackupNowAsync(full: true);
        Assert.That(await original.Admin.GetBackupsAsync(), Has.Property("Chain").EqualTo(Chain).And.Property("Problems").Empty);
    }

    [Test]
    public async Task R268_A_snapshot_of_a_stopped_original_prunes_only_its_own_backups_until_it_adopts_the_others()
    {
        await (await OpenScheduledAsync()).DisposeAsync();
        CopyVolume(s_path);
        string[] original = await ListAsync(Chain);

        await using ShardForgeCluster copy = await OpenAsync(_snapshot);
        await copy.Settings.SetAsync("backup.retention", "1ms");
        await TestData.UntilAsync(() => copy.Node.Ownership.Since is not null, HealthWaits.Patience, "its run has begun");
        await copy.Admin.BackupNowAsync(full: true);
        string own = (await ListAsync(Chain)).Except(original, StringComparer.Ordinal).First();
        await HealthWaits.EventuallyAsync(async () =>
        {
            await copy.Admin.BackupNowAsync(full: true);
            return !(await ListAsync(Chain)).Contains(own, StringComparer.Ordinal);
        }, "the copy's first backup is pruned");
        Assert.That(await ListAsync(Chain), Is.SupersetOf(original));
        Assert.That((await Backups.VerifyAsync(_store, Chain)).Problems, Is.Empty);
        Assert.That((await copy.Admin.GetBackupsAsync()).Problems, Has.One.Contains("shardforge adopt"));

        await copy.Admin.AdoptAsync();
        Assert.That((await copy.Admin.GetBackupsAsync()).Problems, Is.Empty);
        await copy.Admin.BackupNowAsync();
        Assert.That((await ListAsync(Chain)).Intersect(original, StringComparer.Ordinal), Is.Empty);
    }

    [Test]
    public async Task R268_A_rebooted_node_prunes_by_its_retention_without_a_command()
    {
        await using (ShardForgeCluster before = await OpenScheduledAsync())
        {
            await before.Settings.SetAsync("backup.retention", "1ms");
            await before.Admin.BackupNowAsync(full: true);
        }

        CopyVolume(s_path);
        string[] earlier = await ListAsync(Chain);

        await using ShardForgeCluster rebooted = await OpenAsync(_snapshot);
        await HealthWaits.EventuallyAsync(async () =>
        {
            await rebooted.Admin.BackupNowAsync(full: true);
            return !(await ListAsync(Chain)).Intersect(earlier, StringComparer.Ordinal).Any();
        }, "the backups from before the reboot are pruned");
        Assert.That((await rebooted.Admin.GetBackupsAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task R268_A_node_goes_on_with_its_chain_after_a_crash()
    {
        await using (await OpenScheduledAsync())
        {
            CopyVolume(s_path);
            _store.Writing = static (_, _) => throw new IOException("The node is dead.");
        }

        _store.Writing = null;
        await using ShardForgeCluster restarted = await OpenAsync(_snapshot);
        await restarted.Admin.BackupNowAsync();
        Assert.That(await restarted.Admin.GetBackupsAsync(), Has.Property("Chain").EqualTo(Chain).And.Property("Problems").Empty);
    }

    [Test]
    public void R268_A_directory_on_a_renamed_machine_is_no_copy()
    {
        using TempFolder folder = new();
        Assert.That(DirectoryPlace.HasComeFrom(folder, $"former-{DirectoryPlace.Describe(folder)}"));
    }

    private async Task<string[]> ListAsync(string chain) =>
        await Backups.ListAsync(_store, chain).Select(static backup => backup.Name).ToArrayAsync();

    private Task<ShardForgeCluster> OpenAsync(IFileSystem files) => ShardForgeCluster.OpenAsync(new ShardForgeConfig
    {
        DataDirectory = s_path,
        ShardCount = 1,
        LocalAdministration = false,
        OperationTimeout = HealthWaits.Patience,
        BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = new() { Store = _store } },
    }, new NodeEnvironment { FileSystem = files, Mount = files == _disk ? 0 : 1, DiskReserveBytes = 0 }, CancellationToken.None);

    private async Task<ShardForgeCluster> OpenScheduledAsync()
    {
        ShardForgeCluster db = await OpenAsync(_disk);
        await db.Settings.SetAsync("backup.store", "nas");
        await HealthWaits.EventuallyAsync(
            async () => await db.Admin.GetBackupsAsync() is { Backups.Count: > 0, RunningOn: null }, "the first backup");
        return db;
    }

    // The node only appends meanwhile, so reading its files one by one gives what a snapshot of the volume would have.
    private void CopyVolume(string directory)
    {
        IFileSystem from = _disk, to = _snapshot;
        to.CreateDirectory(directory);
        foreach (string path in from.ListFiles(directory))
        {
            using IFile file = from.Open(path, FileOpenMode.Read);
            byte[] bytes = new byte[file.Length];
            DurableFile.Write(to, path, bytes.AsSpan(0, file.Read(bytes, 0)));
        }

        foreach (string inner in from.ListDirectories(directory))
            CopyVolume(inner);
    }
}
