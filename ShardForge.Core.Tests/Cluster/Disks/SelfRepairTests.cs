using ShardForge.Admin;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Network;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>Nodes rebuild lost and corrupt replicas from each other, and compare them.</summary>
public sealed class SelfRepairTests
{
    private static readonly ShardForgeTestClusterOptions s_options = Mortal with { Configure = static (_, config) => WithDisks(config, 3) };

    [Category("Slow")]
    [Test]
    public async Task A_node_that_loses_one_disk_and_has_a_flipped_byte_on_another_becomes_whole_under_load()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 6 });
        await cluster[0].FillAsync();
        await ReleaseLogsAsync(cluster);
        ShardReplica victim = cluster[0].Node.Replicas.First(replica => IsOn(replica, DiskOf(cluster, 0, 1)));
        string table = await cluster.FilesOf(0).CorruptAsync(victim);
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(20);

        cluster.FilesOf(0).Unmount(DiskOf(cluster, 0, 0));
        await cluster[0].ScrubAsync();
        await cluster[1].CheckFilledAsync();
        await UntilAsync(
            () => cluster[0].CountOn(DiskOf(cluster, 0, 1)) + cluster[0].CountOn(DiskOf(cluster, 0, 2)) == 6
                && !cluster.FilesOf(0).FileExists(table), Patience, "the replicas are rebuilt on the disks that are left");
        await writer.AdvanceAsync(20);
        await writer.CheckAsync(0);
        await cluster[2].UntilProblemAsync(HealthProblemKinds.DiskMissing, static problem => problem.Node == "node-1");
        await CheckEqualAsync(cluster, 0);

        // The node restarts without the disk.
        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);
        await cluster[0].CheckFilledAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_disk_that_returns_loses_its_outdated_copies_and_gets_replicas_again()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 3 });
        (FaultyFileSystem files, string disk) = (cluster.FilesOf(0), DiskOf(cluster, 0, 0));
        await cluster[0].FillAsync("old");
        files.Unmount(disk);
        await cluster[0].UntilProblemAsync(HealthProblemKinds.DiskMissing);
        await UntilAsync(() => cluster[0].Node.Replicas.Count == 3 && cluster[0].CountOn(disk) == 0, Patience, "the replica is rebuilt");
        await cluster[0].FillAsync();

        files.Mount(disk);
        await UntilAsync(
            () => cluster[0].CountOn(disk) == 1 && files.ListDirectories(Path.Combine(disk, "shards")).Count == 1, Patience,
            "the disk has its share again");
        await CheckEqualAsync(cluster, 0);
        await cluster[0].CheckFilledAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task R65_Replicas_without_their_state_form_no_majority_and_one_intact_replica_restores_them()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 1 });
        await cluster[0].FillAsync();
        await ReleaseLogsAsync(cluster);
        foreach (int node in (int[])[0, 1])
        {
            BlockCopies(cluster.FilesOf(node));
            cluster.FilesOf(node).Unmount(cluster[node].Node.Disks.Find(cluster[node].Replica(1).Replica)!.Path);
            await UntilAsync(() => cluster[node].Node.FindGroup(new ShardId(1)) is null, Patience, "the replica is closed");
        }

        await UntilAsync(() => !cluster[2].Replica(1).Status.IsLeader, Patience, "the last replica cannot lead alone");
        Task put = UntilServedAsync(() => cluster[2].PutAsync("new", "1").AsTask());
        await cluster[2].UntilProblemAsync(HealthProblemKinds.ReplicaStopped, static problem => problem.Node == "node-2");
        Assert.That(put.IsCompleted, Is.False);

        cluster.FilesOf(0).BeforeOperation = cluster.FilesOf(1).BeforeOperation = null;
        await put;
        await CheckEqualAsync(cluster, 0);
        await cluster.KillAsync(2);
        await cluster[0].CheckFilledAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_leader_whose_read_meets_corruption_gives_up_its_leadership_and_is_rebuilt()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Mortal with { ShardCount = 1, Configure = static (_, config) => config with { ScrubBytesPerSecond = null } });
        await cluster[0].FillAsync();
        FaultyFileSystem files = cluster.FilesOf(0);
        BlockCopies(files);
        await UntilAsync(() => cluster.LeaderOf(Bytes("k000")) == 0, Patience, "the preferred replica leads");
        string table = await files.CorruptAsync(cluster[0].Replica(1));

        await EventuallyAsync(async () =>
        {
            await cluster[1].CheckFilledAsync();
            return cluster[1].FindProblem(HealthProblemKinds.ReplicaCorrupt) is { Node: "node-1" } && cluster.LeaderOf(Bytes("k000")) > 0;
        }, "another replica serves the reads");
        Assert.That(files.FileExists(table), Is.True, "the files stay until there is a copy");

        files.BeforeOperation = null;
        await UntilAsync(() => !files.FileExists(table), Patience, "the replica is rebuilt");
        await CheckEqualAsync(cluster, 0);
    }

    [Category("Slow")]
    [Test]
    public async Task R26_A_rebuilt_replica_reads_the_newest_version_of_a_key_whose_versions_fill_several_memtables()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with
        {
            ShardCount = 1,
            Configure = static (_, config) =>
                WithDisks(config, 2) with { StorageEngine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 256 * 1024 }) },
        });
        for (int version = 0; version < 3; version++)
            await UntilServedAsync(() => cluster[0].PutAsync(Bytes("k"), new byte[300_000 + version]).AsTask());
        await CheckEqualAsync(cluster, 0);

        cluster.FilesOf(0).Unmount(cluster[0].Node.Disks.Find(cluster[0].Replica(1).Replica)!.Path);
        await UntilAsync(
            () => cluster[0].Node.Repair.Mover.RebuiltCount > 0 && cluster.LeaderOf(Bytes("k")) == 0, Patience, "the new copy leads");
        await UntilServedAsync(async () => Assert.That((await cluster[0].GetAsync("k"))?.Length, Is.EqualTo(300_002)));
    }

    [Category("Slow")]
    [Test]
    public async Task A_disk_that_fails_writes_is_emptied()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 6 });
        string disk = DiskOf(cluster, 0, 0);
        await cluster[0].FillAsync("old");
        cluster.FilesOf(0).BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Write && operation.Path.StartsWith(disk, StringComparison.Ordinal))
                throw new IOException("Read-only file system");
        };
        ShardReplica first = cluster[0].Node.Replicas.First(replica => IsOn(replica, disk));
        await Assert.CatchAsync<ShardForgeException>(() => first.FlushAsync(CancellationToken.None).AsTask());
        await cluster[1].FillAsync();

        await cluster[1].UntilProblemAsync(HealthProblemKinds.DiskFailing, found => found.Text.Contains(disk, StringComparison.Ordinal));
        await UntilAsync(() => cluster[0].Node.Replicas.Count == 6 && cluster[0].CountOn(disk) == 0, Patience, "the disk is emptied");
        await CheckEqualAsync(cluster, 0);
    }

    [Category("Slow")]
    [Test]
    public async Task A_disk_that_was_lost_while_the_node_was_down_is_given_up_by_taking_it_off_the_list()
    {
        int disks = 3;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with
        {
            ShardCount = 3,
            Configure = (_, config) => WithDisks(config, disks),
        });
        await cluster[0].FillAsync();
        await ReleaseLogsAsync(cluster);
        (string lost, string kept) = (DiskOf(cluster, 0, 2), DiskOf(cluster, 0, 0));
        string current = Path.Combine(cluster[0].Node.Replicas.First(replica => IsOn(replica, kept)).Options.Directory!, "1", "CURRENT");
        await cluster.StopAsync(0);
        cluster.FilesOf(0).Unmount(lost);
        cluster.FilesOf(0).Flip(current, 10);
        Assert.That((await Assert.ThrowsAsync<ConfigurationException>(() => cluster.RestartAsync(0)))!.Message, Does.Contain(lost));

        disks = 2;
        await cluster.RestartAsync(0);
        await UntilAsync(() => cluster[0].Node.Disks.All.Count == 3, Patience, "both replicas are rebuilt, and the disk is forgotten");
        await CheckEqualAsync(cluster, 0);
    }

    [Category("Slow")]
    [Test]
    public async Task R66_Replicas_are_equal_across_engines_and_collections_and_the_one_that_differs_is_named()
    {
        IStorageEngineFactory[] engines = [StorageEngines.Lsm(), StorageEngines.InMemory(), StorageEngines.Sqlite()];
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = (node, config) => config with { StorageEngine = engines[node], ScrubBytesPerSecond = null },
        });
        await cluster[0].FillAsync("old");
        await UntilServedAsync(() => cluster[0].PutAsync("gone", "soon").AsTask());
        await UntilServedAsync(() => cluster[0].DeleteAsync("gone").AsTask());
        await cluster[0].FillAsync();
        await UntilServedAsync(() => cluster[0].SplitShardAsync(1));
        Timestamp limit = await cluster[0].Node.Timestamps.NextAsync(CancellationToken.None);
        await EventuallyAsync(async () =>
        {
            foreach (int node in Enumerable.Range(0, 3))
                await cluster[node].Replica(1).RaiseHistoryLimitAsync(limit, CancellationToken.None);
            return cluster[0].Replica(1).HistoryLimit >= limit && await cluster[0].Replica(1).CompactAsync(limit, CancellationToken.None);
        }, "the first node collects its old versions");
        await CheckEqualAsync(cluster, 0);

        // A replica is rebuilt from a node with another engine. The split's cleanup must not replace the SSTable that is corrupted.
        await UntilAsync(() => !cluster[0].Replica(1).NeedsCleaning, Patience, "the split is cleaned up");
        ShardReplica corrupt = cluster[0].Replica(1);
        await cluster.FilesOf(0).CorruptAsync(corrupt);
        await cluster[0].ScrubAsync();
        await UntilAsync(() => cluster[0].Node.Repair.Mover.RebuiltCount > 0, Patience, "the replica is rebuilt");
        await CheckEqualAsync(cluster, 0);

        BlockCopies(cluster.FilesOf(1));
        byte[] own = Enumerable.Range(0, 100).Select(static i => Bytes($"stray {i}")).First(key => corrupt.AppliedShape.Contains(key));
        byte[] version = new byte[MvccKey.BytesMax(own.Length)];
        await cluster[1].Replica(1).Engine.PutAsync(version.AsMemory(0, MvccKey.WriteVersion(version, own, limit)), new byte[] { 0, 7 });
        DataVerification found = new();
        await EventuallyAsync(async () => !(found = await cluster[0].Admin.VerifyAsync()).IsIntact, "the difference is found");
        Assert.That(found.Damage.Single().Reason, Does.StartWith("The replica of shard 1 on node node-2 differs from those on"));
        Assert.That((await cluster[2].UntilProblemAsync(HealthProblemKinds.ReplicaDiffers)).Node, Is.EqualTo("node-2"));
    }

    [Category("Slow")]
    [Test]
    public async Task R66_A_replica_that_is_outvoted_serves_no_reads_even_after_a_restart_and_is_rebuilt([Values(0, 1)] int odd)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 1 });
        await AddStrayKeyAsync(cluster, odd);
        BlockCopies(cluster.FilesOf(odd));
        await EventuallyAsync(async () =>
        {
            await cluster[2].Admin.VerifyAsync();
            return cluster[odd].Node.FindGroup(new ShardId(1)) is null;
        }, "the replica is closed");
        await CheckStrayKeyIsAbsentAsync();

        await cluster.StopAsync(odd);
        await cluster.RestartAsync(odd);
        await CheckStrayKeyIsAbsentAsync();
        await cluster[odd].UntilProblemAsync(HealthProblemKinds.ReplicaDiffers);

        cluster.FilesOf(odd).BeforeOperation = null;
        await UntilAsync(() => cluster[odd].Node.Repair.Mover.RebuiltCount > 0, Patience, "the replica is rebuilt");
        await CheckEqualAsync(cluster, odd);
        await CheckStrayKeyIsAbsentAsync();
        await cluster[odd].UntilHealthyAsync();

        async Task CheckStrayKeyIsAbsentAsync()
        {
            await UntilServedAsync(async () => Assert.That(await cluster[odd].GetAsync("k stray"), Is.Null));
            await cluster[odd].CheckFilledAsync();
        }
    }

    [Category("Slow")]
    [Test]
    public async Task R66_Two_replicas_that_differ_are_both_kept_until_a_third_decides()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 1 });
        await AddStrayKeyAsync(cluster, 1);
        await cluster.StopAsync(2);
        await EventuallyAsync(async () => (await cluster[0].Admin.VerifyAsync()).Damage.Count == 2, "both are named");
        await UntilServedAsync(() => cluster[1].PutAsync("new", "1").AsTask());
        foreach (ShardReplica replica in (ShardReplica[])[cluster[0].Replica(1), cluster[1].Replica(1)])
            Assert.That(replica is { Fault: null, Handle.Divergence: not null });

        await cluster.RestartAsync(2);
        await EventuallyAsync(async () =>
        {
            await cluster[0].Admin.VerifyAsync();
            return cluster[1].Node.Repair.Mover.RebuiltCount > 0;
        }, "the outvoted replica is rebuilt");
        await CheckEqualAsync(cluster, 0);
        Assert.That(cluster[0].Node.Repair.Mover.RebuiltCount, Is.Zero);
    }

    [Test]
    public async Task R66_A_replica_that_misses_one_request_of_a_comparison_is_left_out(
        [Values("BeginHash", "Reach", "Next", "Judge", "End")] string kind, [Values] bool isAnswerLost)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { ShardCount = 1 });
        await UntilServedAsync(() => cluster[0].PutAsync("key", "value").AsTask());
        int follower = Array.Find([1, 2], node => cluster[node].Node.FindGroup(new ShardId(1)) is { Status.IsLeader: false });
        LosingHandler losing = new(cluster[follower].Node.Repair.Reads, Enum.Parse<CopyRequestKind>(kind), isAnswerLost);
        cluster[follower].Node.Network.Register(PeerService.ReplicaReads, losing);

        await EventuallyAsync(async () =>
        {
            Assert.That(await cluster[0].Node.Repair.Comparison.RunAsync(new ShardId(1), null, CancellationToken.None), Is.Null.Or.Empty);
            return losing.HasLost;
        }, "a comparison misses the request");
    }

    /// <summary>Fills a cluster of one shard, and gives one replica a key that the others lack.</summary>
    private static async Task AddStrayKeyAsync(ShardForgeTestCluster cluster, int node)
    {
        await cluster[0].FillAsync();
        await CheckEqualAsync(cluster, 0);
        byte[] key = Bytes("k stray"), version = new byte[MvccKey.BytesMax(key.Length)];
        Timestamp now = await cluster[0].Node.Timestamps.NextAsync(CancellationToken.None);
        await cluster[node].Replica(1).Engine.PutAsync(version.AsMemory(0, MvccKey.WriteVersion(version, key, now)), new byte[] { 0, 7 });
        await cluster[node].Replica(1).FlushAsync(CancellationToken.None);
    }

    private static ShardForgeConfig WithDisks(ShardForgeConfig config, int count) => config with
    {
        ShardDirectories = [.. Enumerable.Range(0, count).Select(disk => $"{config.DataDirectory}-disk{disk}")],
        ScrubBytesPerSecond = null,
    };

    private static string DiskOf(ShardForgeTestCluster cluster, int node, int disk) => cluster[node].Node.Config.ShardDirectories[disk];

    private static bool IsOn(ShardReplica replica, string disk) => replica.Options.Directory!.StartsWith(disk, StringComparison.Ordinal);

    private static void BlockCopies(FaultyFileSystem files) => files.BeforeOperation = static operation =>
    {
        if (operation.Kind == FileOperationKind.CreateDirectory && operation.Path.Contains("copy-", StringComparison.Ordinal))
            throw new IOException("The test allows no copy yet.");
    };

    /// <summary>Compacts the logs, so that no replica can be rebuilt from its own log.</summary>
    private static Task ReleaseLogsAsync(ShardForgeTestCluster cluster) => EventuallyAsync(async () =>
    {
        bool isDone = true;
        for (int node = 0; node < cluster.Count; node++)
        {
            foreach (ShardReplica replica in cluster[node].Node.Replicas)
            {
                await replica.ReleaseLogAsync(CancellationToken.None);
                isDone &= cluster[node].Node.FindGroup(replica.Shard) is RaftGroup { Log.Stored.CompactedIndex.Value: > 0 };
            }
        }

        return isDone;
    }, "every log is compacted");

    /// <summary>Checks that every replica of a node is open and intact, and has the same hash as the others.</summary>
    private static async Task CheckEqualAsync(ShardForgeTestCluster cluster, int node)
    {
        foreach (ShardGroupStatus shard in cluster[node].GetStatus().Shards)
        {
            ShardId id = new(shard.ShardId);
            Dictionary<string, string>? differing = null;
            await EventuallyAsync(
                async () => Enumerable.Range(0, cluster.Count).All(each => cluster[each].Node.FindGroup(id) is not null)
                    && (differing = await cluster[node].Node.Repair.Comparison.RunAsync(id, null, CancellationToken.None)) is not null,
                $"shard {id} is compared");
            Assert.That(differing, Is.Empty, $"seed {cluster.Seed}");
        }

        await cluster[node].ScrubAsync();
        Assert.That(cluster[node].Node.Repair.UnsoundCount, Is.Zero);
    }

    /// <summary>Loses the requests of one kind, or their answers. The sender cannot tell a timeout from an empty answer.</summary>
    private sealed class LosingHandler(ReplicaReadService inner, CopyRequestKind kind, bool isAnswerLost) : IPeerRequestHandler
    {
        public bool HasLost { get; private set; }

        public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            if (CopyRequest.Decode(request.Payload.Span)?.Kind != kind)
                return await inner.HandleAsync(request, cancellationToken);
            if (isAnswerLost)
                (await inner.HandleAsync(request, cancellationToken)).Payload?.Dispose();
            HasLost = true;
            return PeerReply.Empty;
        }
    }
}
