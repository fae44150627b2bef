using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>A run deletes the objects of earlier runs only if it is known to be no snapshot at its original's path (R268).</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ColdOwnershipTests
{
    private const int Keys = 300;

    private static readonly string s_path = Path.GetFullPath("/data");

    private readonly FlakyStore _store = new();
    private readonly FaultyFileSystem _disk = new(), _snapshot = new();
    private readonly SkippingTime _time = new();

    [Test]
    public async Task R268_A_snapshot_keeps_the_objects_of_its_stopped_original_also_after_its_own_restart()
    {
        string[] needed = await StopOriginalAsync();
        for (int run = 0; run < 2; run++)
        {
            await using ShardForgeCluster copy = await OpenAsync(_snapshot, mount: 1);
            await ReplaceObjectsAsync(copy, needed);
            using CancellationTokenSource cancel = new();
            Task purge = copy.Node.Cold!.PurgeAsync(cancel.Token);
            await copy.UntilProblemAsync(HealthProblemKinds.ColdStorage, AsksForAdoption);
            await HealthWaits.EventuallyAsync(
                async () => (await _store.NamesAsync(".sst")).Order(StringComparer.Ordinal)
                    .SequenceEqual(needed.Union(copy.NamedObjects()).Order(StringComparer.Ordinal), StringComparer.Ordinal),
                "the copy has deleted only its own objects");
            await cancel.CancelAsync();
            await Assert.ThatAsync(() => purge, Throws.InstanceOf<OperationCanceledException>());
        }

        await using ShardForgeCluster original = await OpenAsync(_disk, mount: 0);
        await original.CheckAsync(Keys);
    }

    [Test]
    public async Task R268_A_snapshot_keeps_the_objects_of_its_running_original()
    {
        await using ShardForgeCluster original = await OpenAsync(_disk, mount: 0);
        await ReplaceObjectsAsync(original, []);
        CopyVolume(s_path);

        await using ShardForgeCluster copy = await OpenAsync(_snapshot, mount: 1);
        using CancellationTokenSource cancel = new();
        Task purge = copy.Node.Cold!.PurgeAsync(cancel.Token);
        await ReplaceObjectsAsync(copy, original.NamedObjects());
        await copy.UntilProblemAsync(HealthProblemKinds.ColdStorage, static _ => true);
        await cancel.CancelAsync();
        await Assert.ThatAsync(() => purge, Throws.InstanceOf<OperationCanceledException>());
        await original.CheckAsync(Keys);
    }

    [Test]
    public async Task R268_A_restart_on_a_volume_that_has_stayed_mounted_needs_no_command()
    {
        string[] earlier = await StopOriginalAsync();
        await using ShardForgeCluster db = await OpenAsync(_disk, mount: 0);
        await ReplaceObjectsAsync(db, earlier);
        await db.AgeAsync(_time, _store);
        Assert.That(db.FindProblem(HealthProblemKinds.ColdStorage), Is.Null);
    }

    [Test]
    public async Task R268_An_original_whose_objects_a_copy_has_adopted_and_deleted_refuses_to_start()
    {
        string[] needed = await StopOriginalAsync();
        await using (ShardForgeCluster copy = await OpenAsync(_snapshot, mount: 1))
        {
            await ReplaceObjectsAsync(copy, needed);
            Task purge = copy.Node.Cold!.PurgeAsync(default);
            await copy.UntilProblemAsync(HealthProblemKinds.ColdStorage, AsksForAdoption);
            await copy.Admin.AdoptAsync();
            await purge.WaitAsync(HealthWaits.Patience);
            Assert.That(await _store.NamesAsync(".sst"), Is.EquivalentTo(copy.NamedObjects()));
        }

        await Assert.ThatAsync(() => OpenAsync(_disk, mount: 0),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Start the other copy instead"));
    }

    [Test]
    public async Task R268_A_running_member_vouches_for_one_that_has_no_evidence()
    {
        // These nodes have neither cold storage nor a backup store, so they leave no note for their next run.
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with { Durable = true });
        await cluster.StopAsync(2);
        await cluster.RestartAsync(2);
        await TestData.UntilAsync(() => cluster[2].Node.Ownership.Since == 0, HealthWaits.Patience, "it owns everything");
    }

    [Test]
    public void The_directories_of_one_volume_have_one_mount()
    {
        using TempFolder one = new(), other = new();
        Assert.That(DirectoryPlace.MountOf(one), Is.EqualTo(DirectoryPlace.MountOf(other)).And.Not.Contains(" "));
    }

    private static bool AsksForAdoption(HealthProblem problem) => problem.Remedy.Contains("shardforge adopt", StringComparison.Ordinal);

    private static async Task ReplaceObjectsAsync(ShardForgeCluster db, string[] earlier)
    {
        await db.FillAsync(Keys);
        await db.CoolAsync();
        await TestData.UntilAsync(() => db.NamedObjects() is [_, ..] named && !named.Intersect(earlier, StringComparer.Ordinal).Any(),
            HealthWaits.Patience, "the stubs name new objects");
    }

    private Task<ShardForgeCluster> OpenAsync(IFileSystem files, int mount) =>
        ColdData.OpenAsync(ConfigOf(s_path, _store) with { TimeProvider = _time }, Quick with { FileSystem = files, Mount = mount });

    /// <summary>Takes the snapshot of a stopped node, and returns the objects that the node needs.</summary>
    private async Task<string[]> StopOriginalAsync()
    {
        string[] needed;
        await using (ShardForgeCluster original = await OpenAsync(_disk, mount: 0))
        {
            await ReplaceObjectsAsync(original, []);
            needed = original.NamedObjects();
        }

        CopyVolume(s_path);
        return needed;
    }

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
