using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Replication.Splits;
using ShardForge.Testing;
using ShardForge.Tests.Encryption;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>When a node creates the files of a replica, where it finds them, and when it deletes them.</summary>
public sealed class ReplicaLifeTests
{
    private static readonly ShardForgeConfig s_two = NodeParts.Config with { ShardDirectories = ["/a", "/b"] };

    [Test]
    public async Task R40_A_split_creates_no_child_that_exists_was_removed_or_belongs_to_an_earlier_directory()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config with { ShardCount = 2 });
        await node.FillAsync();
        (ShardReplica parent, ShardReplica existing, ClusterState state) = (node.Replica(1), node.Replica(2), node.Node.ClusterState);
        string kept = Path.Combine(existing.Options.Directory!, "kept");
        files.CreateDirectory(kept);

        await CreateAsync(existing.Replica);
        Assert.That(files.DirectoryExists(kept));
        node.Learn(state with { NextReplicaId = 100 });
        await CreateAsync(new(99));
        node.Learn(state with { Nodes = [state.Nodes[0] with { FirstReplica = new(200) }] });
        await CreateAsync(new(199));
        Assert.That(node.Core().Directory.Log.WasCreated(new(99)) || node.Core().Directory.Log.WasCreated(new(199)), Is.False);

        ValueTask CreateAsync(ReplicaId id)
        {
            RaftMember own = new(id, node.NodeId);
            SplitSpec split = new(new(9), new(2), new(10), id, [own]);
            return parent.Options.Children!.CreateAsync(parent, split, new(10, 20), own, parent.AppliedIndex, parent.Status.Term, default);
        }
    }

    [Test]
    public async Task R160_A_replica_that_was_given_up_stays_while_no_other_copy_answers_and_goes_with_its_node()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.FillAsync();
        ClusterState state = node.Node.ClusterState;
        (ShardInfo shard, NodeInfo own, string directory) = (state.Shards[0], state.Nodes[0], node.Replica(1).Options.Directory!);
        NodeInfo other = own with { NodeId = "zz", InstanceId = Guid.NewGuid(), Address = "" };
        state = state with
        {
            Nodes = [own, other],
            NextReplicaId = 100,
            Shards = [shard with { PreferredLeader = new(99), Group = shard.Group with { Replicas = [new(new(99), other.NodeId)] } }],
        };

        node.Learn(state);
        await Task.Delay(200);
        Assert.That(files.DirectoryExists(directory));

        node.Learn(state with { Nodes = [own with { IsRemoved = true }, other] });
        await UntilAsync(() => !files.DirectoryExists(directory), Patience, "the replica is deleted");
    }

    [Test]
    public async Task R65_A_replica_whose_files_are_not_found_is_never_begun_empty([Values] bool isUnmounted, [Values] bool isKnown)
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_two);
        await node.FillAsync();
        (ShardReplica replica, NodeDisks disks) = (node.Replica(1), node.Node.Disks);
        (IReplicaLog log, Disk disk) = (node.LogOf(replica.Replica), disks.Find(replica.Replica)!);
        await EventuallyAsync(async () =>
        {
            await replica.ReleaseLogAsync(CancellationToken.None);
            return log.CompactedIndex.Value > 0;
        }, "the log is compacted");

        // A directory of the replica without its current generation does not count.
        files.CreateDirectory(disks.All.Last(each => each != disk).DirectoryOf(log.Replica, log.Generation + 1));
        if (isUnmounted)
            files.Unmount(disk.Path);
        else
            files.RenameDirectory(disk.DirectoryOf(log.Replica, log.Generation), "/lost");
        if (!isKnown)
            disks.Unplace(log.Replica);

        Assert.That(() => disks.Locate(log, isNew: false),
            Throws.TypeOf(isUnmounted ? typeof(DiskMissingException) : typeof(CorruptionException)));
    }

    [Test]
    public async Task R65_The_copy_on_an_earlier_disk_goes_only_once_the_replica_is_open_on_its_new_one_or_removed()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_two);
        await node.FillAsync();
        node.Learn(node.Node.ClusterState with { NextReplicaId = 100 });
        (Disk a, Disk b) = (node.Node.Disks.All[1], node.Node.Disks.All[2]);
        node.Node.Disks.Place(new(900), b);
        node.Node.Disks.Place(new(901), a);

        // Replica 99 was removed, and 902 is the child of a split that has no log yet.
        string[] folders = ["/a/shards/r900", "/b/shards/r900", "/a/shards/r901", "/b/shards/r901", "/a/shards/r99", "/b/shards/r902"];
        Array.ForEach(folders, files.CreateDirectory);

        Assert.That(node.Node.Folders.RemoveOutdated(static replica => replica.Value != 900), Is.False);
        Assert.That(folders.Where(folder => !files.DirectoryExists(folder)), Is.EqualTo(["/b/shards/r901", "/a/shards/r99"]));
        Assert.That(node.Node.Folders.RemoveOutdated(static _ => true));
        Assert.That(folders.Where(files.DirectoryExists), Is.EqualTo(["/b/shards/r900", "/a/shards/r901", "/b/shards/r902"]));
    }

    [Category("Slow")]
    [Test]
    public async Task R40_A_shard_of_one_slot_at_either_end_of_its_parent_keeps_its_key([Values] bool isDurable)
    {
        await using ShardForgeCluster node = await NodeParts.OpenAsync(
            new(), isDurable ? NodeParts.Config : NodeParts.Config with { DataDirectory = null, Durable = false });
        await node.FillAsync();
        for (int key = 0; key < 4; key++)
        {
            int slot = PartitionRule.WholeKey.SlotOf(Bytes($"k{key:D3}")).Value;
            foreach (int at in key % 2 == 0 ? new[] { slot + 1, slot } : [slot, slot + 1])
                Assert.That(await node.Node.SplitShardAsync(ShardAt(at), at, default), Is.EqualTo(ShardAt(at)));

            await Assert.ThatAsync(() => node.SplitShardAsync(ShardAt(slot)), Throws.InvalidOperationException);
            await node.CheckFilledAsync();
        }

        int ShardAt(int slot) => node.Node.ClusterState.ShardOf(new((ushort)slot)).Shard.Value;
    }

    [Category("Slow")]
    [Test]
    public async Task R65_No_write_is_lost_or_returns_while_disks_keys_and_shards_change_between_power_cuts([Range(1, 3)] int seed)
    {
        Random random = new(seed);
        FaultyFileSystem files = new();
        SortedDictionary<string, int> model = new(StringComparer.Ordinal);
        string?[] logs = [null, "/a", "/log"];
        string[][] lists = [[], ["/a"], ["/b"], ["/a", "/b"], ["/b", "/data"]];
        for (int run = 0; run < 8; run++)
        {
            await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config with
            {
                LogDirectory = logs[random.Next(logs.Length)],
                ShardDirectories = lists[random.Next(lists.Length)],
                Encryption = run < 2 * seed ? null : TestKey.Options($"key {run}", $"key {run - 1}"),
            });
            await UntilServedAsync(async () => Assert.That(
                await ScanAsync(node, KeyRange.All), Is.EqualTo(model.Select(static each => $"{each.Key}={each.Value}")), $"run {run}"));
            for (int i = 0; i < 20; i++)
            {
                string key = $"k{random.Next(30)}";
                if (i == 10 && run % 2 == 0)
                    await UntilServedAsync(() => node.Node.SplitShardAsync(Bytes(key), default));
                if (random.Next(3) == 0 && model.Remove(key))
                    await UntilServedAsync(() => node.DeleteAsync(key).AsTask());
                else
                    await UntilServedAsync(() => node.PutAsync(key, $"{model[key] = (100 * run) + i}").AsTask());
            }

            files.PowerOff();
            await node.Node.KillAsync();
            files.PowerOn(random.Next());
        }
    }
}
