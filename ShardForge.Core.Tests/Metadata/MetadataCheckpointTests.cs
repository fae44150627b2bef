using System.Threading.Channels;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Testing;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests when the metadata group's image and the cached cluster state reach the disk.</summary>
internal sealed class MetadataCheckpointTests
{
    [Test]
    public async Task R32_The_log_is_released_only_up_to_a_durable_image_and_closing_waits_for_all_saves()
    {
        using GroupZero group = new();
        FaultyFileSystem disk = new();
        MetadataReplica replica = Reopen(group, disk);
        TaskCompletionSource reached = new(TaskCreationOptions.RunContinuationsAsynchronously), released = new();
        int renames = 0;
        disk.BeforeOperation = operation =>
        {
            if (operation.NewPath is not null && Interlocked.Increment(ref renames) == 1 && reached.TrySetResult())
                released.Task.Wait(Patience);
        };
        Task first = replica.FlushAsync();
        await reached.Task.WaitAsync(Patience);
        await replica.ProposeAsync(States.Register("n4", 4, 1), default);
        Task second = replica.FlushAsync();
        group.Cluster.HoldsCommits = true;
        Task<ProposalResult> pending = replica.ProposeAsync(States.Register("n5", 5, 1), default).AsTask();
        Task closing = replica.DisposeAsync().AsTask();
        await AssertPendingAsync(Task.WhenAny(first, second, closing));
        Assert.That(await pending.WaitAsync(Patience), Is.EqualTo(ProposalResult.Unknown));
        Assert.That((group.Group(1).ReleasedIndex.Value, replica.TryGetServingTerm(out _)), Is.EqualTo((0L, false)));
        released.SetResult();
        await closing.WaitAsync(Patience);
        Assert.That(group.Group(1).ReleasedIndex, Is.EqualTo(replica.RecoveredIndex));
        disk.PowerCut(1);
        Assert.That(Open(group, disk).Image.Encode(), Is.EqualTo(replica.Image.Encode()));
    }

    [Test]
    public async Task R34_A_failed_checkpoint_keeps_the_log_and_is_tried_again_after_another_interval()
    {
        using GroupZero group = new();
        FaultyFileSystem disk = new();
        await using MetadataReplica replica = Open(group, disk);
        disk.FailWhen(static operation => operation.NewPath is not null);
        await ApplyUpToAsync(1_024);
        await ApplyUpToAsync(2_047);
        Assert.That(Open(group, disk).RecoveredIndex.Value, Is.Zero);
        await ApplyUpToAsync(2_048);
        Assert.That(Open(group, disk).RecoveredIndex.Value, Is.EqualTo(2_048));
        long operations = disk.OperationCount;
        await replica.FlushAsync();
        Assert.That(disk.OperationCount, Is.EqualTo(operations), "an unchanged image is not written again");
        await replica.RewriteAsync();
        Assert.That(disk.OperationCount, Is.GreaterThan(operations));

        ValueTask ApplyUpToAsync(int last) => replica.ApplyAsync(Enumerable.Range(1, last).Skip((int)replica.RecoveredIndex.Value)
            .Select(static index => new CommittedEntry(new(index), new(1), RaftEntryKind.NoOp, default)).ToArray(), default);
    }

    [Test]
    public async Task R33_A_snapshot_must_have_the_announced_image_and_installing_it_ends_the_pending_proposals()
    {
        using GroupZero group = new();
        FaultyFileSystem disk = new();
        await using MetadataReplica replica = Reopen(group, disk);
        LogIndex index = await replica.WriteSnapshotAsync(replica.GetGenerationDirectory(2), default);
        group.Cluster.HoldsCommits = true;
        Task<ProposalResult> pending = replica.ProposeAsync(States.Register("n4", 4, 1), default).AsTask();
        int published = 0;
        replica.StateChanged += _ => published++;
        await Assert.ThatAsync(() => replica.InstallSnapshotAsync(3, index, default).AsTask(), Throws.TypeOf<CorruptionException>());
        await Assert.ThatAsync(() => replica.InstallSnapshotAsync(2, index.Next, default).AsTask(), Throws.TypeOf<CorruptionException>());
        await replica.InstallSnapshotAsync(2, index, default);
        Assert.That((await pending.WaitAsync(Patience), published), Is.EqualTo((ProposalResult.Unknown, 1)));

        Assert.That(() => Open(group, disk, generation: 3), Throws.TypeOf<CorruptionException>());
        disk.CreateDirectory(replica.GetGenerationDirectory(1));
        disk.CreateDirectory(replica.GetGenerationDirectory(3));
        Open(group, disk, generation: 2);
        Assert.That(disk.ListDirectories("/r1").Select(Path.GetFileName), Is.EquivalentTo(["2"]));
    }

    [Test]
    public async Task The_cached_state_survives_a_failed_write_and_counts_only_if_it_is_intact_newer_and_of_this_cluster()
    {
        ClusterState record = States.Formation();
        await using MetadataParts node = new(1, record);
        MetadataFiles files = new(node.Options, node.Known, node.Stop);
        Channel<ulong> asked = Channel.CreateUnbounded<ulong>();
        files.BeginAt(1);
        files.Wake();
        node.Disk.FailWhen(static operation => operation.NewPath is not null);
        _ = files.RunAsync(state => Task.FromResult(asked.Writer.TryWrite(state.Version) && state.Version < 4));

        // The write of version 2 fails, that of version 3 succeeds, and the later versions must not be stored.
        for (ulong version = 2; version <= 5; version++)
        {
            node.Publish(record with { Version = version });
            files.Wake();
            Assert.That(await asked.Reader.ReadAsync().AsTask().WaitAsync(Patience), Is.EqualTo(version));
        }

        Assert.That(files.LoadTopology(record)?.Version, Is.EqualTo(3));
        Assert.That(files.LoadTopology(record with { Version = 3 }), Is.Null);
        Assert.That(files.LoadTopology(record with { ClusterId = Instance(50) }), Is.Null);
        MetadataFile.Save(node.Disk, "/data/topology", MetadataFile.TopologyMagic, [3]);
        Assert.That(files.LoadTopology(record), Is.Null);
    }

    [Test]
    public void A_saved_file_survives_a_power_cut_and_an_overwrite_leaves_no_tail()
    {
        for (int seed = 0; seed < 10; seed++)
        {
            FaultyFileSystem disk = new();
            DurableDirectory.Create(disk, "/data");
            MetadataFile.Save(disk, "/data/file", 7, [1]);
            MetadataFile.Save(disk, "/data/file", 7, [2, 3]);
            disk.PowerCut(seed);
            Assert.That(MetadataFile.TryLoad(disk, "/data/file", 7), Is.EqualTo((byte[])[2, 3]));
            MetadataFile.Overwrite(disk, "/data/file", 7, [4]);
            Assert.That(MetadataFile.TryLoad(disk, "/data/file", 7), Is.EqualTo((byte[])[4]));
            Assert.That(() => MetadataFile.TryLoad(disk, "/data/file", 8), Throws.TypeOf<CorruptionException>());
        }
    }

    private static MetadataReplica Open(GroupZero group, IFileSystem disk, long generation = 1)
    {
        DurableDirectory.Create(disk, "/r1");
        return MetadataReplica.Open(
            new() { Replica = new(1), Formation = group.Formation, FileSystem = disk, Directory = "/r1", Generation = generation });
    }

    /// <summary>Puts the first replica on another disk, and makes it the leader.</summary>
    private static MetadataReplica Reopen(GroupZero group, IFileSystem disk)
    {
        MetadataReplica replica = Open(group, disk);
        group.Cluster.Detach(replica.Replica);
        replica.Attach(group.Group(1));
        group.Cluster.Attach(replica.Replica, replica);
        group.Elect(1);
        return replica;
    }
}
