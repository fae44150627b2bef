using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>Scrubbing, comparison and self-repair of replicas that have cold SSTables.</summary>
public sealed class ColdRepairTests
{
    private const int Keys = 500;

    [Test]
    public async Task Only_a_check_that_reads_the_objects_clears_their_corruption()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf(folder, store));
        await db.FillAsync(Keys);
        await db.CoolAsync();
        await store.FlipByteAsync(db.NamedObjects().Single(), 100_000);
        Assert.That((await db.Admin.VerifyAsync()).IsIntact, Is.False);
        await db.ScrubAsync();
        Assert.That(db.FindProblem(HealthProblemKinds.ReplicaCorrupt), Is.Not.Null);

        await store.FlipByteAsync(db.NamedObjects().Single(), 100_000);
        Assert.That((await db.Admin.VerifyAsync()).IsIntact);
        Assert.That(db.FindProblem(HealthProblemKinds.ReplicaCorrupt), Is.Null);
    }

    [Test]
    public async Task A_cold_follower_is_left_out_of_background_comparisons_and_is_rebuilt_when_it_loses_an_object()
    {
        FlakyStore store = new();
        ColdStorageOptions cold = new() { Store = store, After = TimeSpan.Zero };
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = (node, config) => config with
            {
                ColdStorage = node == 2 ? cold : null,
                ScrubBytesPerSecond = null,
                StorageEngine = StorageEngines.Lsm(new LsmOptions { TableBytes = 100_000 }),
            },
        });
        await TestData.UntilServedAsync(() => cluster[0].FillAsync(Keys));
        long applied = Enumerable.Range(0, 3).Max(node => cluster[node].Replica(1).AppliedIndex.Value);
        await TestData.UntilAsync(() => cluster[2].Replica(1).AppliedIndex.Value >= applied, HealthWaits.Patience, "it has the keys");
        await cluster[2].CoolAsync();
        await HealthWaits.EventuallyAsync(
            async () => await cluster[0].Node.Repair.Comparison.RunAsync(new ShardId(1), long.MaxValue, default) is { Count: 0 },
            "the other two are compared");
        Assert.That((await cluster[2].Admin.GetStatusAsync()).Nodes.Select(static node => node.Statistics?.ColdCacheBytes ?? 0),
            Has.All.Zero, "nothing was downloaded");

        string[] names = cluster[2].NamedObjects();
        Assert.That(names, Has.Length.GreaterThan(1));
        await cluster.StopAsync(2);
        await store.DeleteAsync(names[0]);
        await cluster.RestartAsync(2);
        await TestData.UntilAsync(() => cluster[2].Node.Repair.Mover.RebuiltCount > 0, HealthWaits.Patience, "the replica is rebuilt");
        await cluster[2].UntilHealthyAsync();
    }

    [Test]
    public async Task A_restart_with_the_same_seed_repeats_no_disk_id()
    {
        using TempFolder folder = new(), disks = new();
        ShardForgeConfig config = ConfigOf(folder, new FlakyStore());
        for (int run = 0; run < 2; run++)
        {
            config = config with { ShardDirectories = [.. config.ShardDirectories, Path.Combine(disks, $"{run}")] };
            await using ShardForgeCluster db = await OpenAsync(config, Quick with { Seed = 1 });
            Assert.That(db.Node.Disks.All.Select(static disk => disk.Id), Is.Unique);
        }
    }
}
