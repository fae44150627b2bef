using System.Collections.Concurrent;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>A replica is replaced only for a good reason, and only by a whole copy that its log continues (R65, R66).</summary>
public sealed class ReplicaReplacementTests
{
    private static readonly ShardId s_shard = new(1);

    private static readonly ShardForgeTestClusterOptions s_options =
        Mortal with { Durable = true, ShardCount = 1, Configure = static (_, config) => config with { ScrubBytesPerSecond = null } };

    [Test]
    public async Task R65_Writes_that_are_flushed_during_a_copy_count_once_in_a_generation_that_no_directory_had()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.FillAsync("old");
        await node.AddAsync(Bytes("count"), 1);
        ShardReplica replica = node.Replica(1);
        files.CreateDirectory(replica.GetGenerationDirectory(7));

        // The copy cannot be installed while another replica's files are being replaced.
        TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously), begun = new(held.Task.CreationOptions);
        Task other = node.Hosting().ReplaceFilesAsync(new(99), new(999), () => begun.TrySetResult() ? held.Task : Task.CompletedTask);
        await begun.Task.WaitAsync(Patience);
        Task copy = node.CopyAsync(replica, node.NodeId);
        try
        {
            await UntilAsync(() => files.FileExists($"/data/tmp/copy-{replica.Replica}/1/CURRENT"), Patience, "the state is copied");
            await node.FillAsync();
            await node.AddAsync(Bytes("count"), 10);
            await replica.ReleaseLogAsync(CancellationToken.None);
        }
        finally
        {
            held.SetResult();
        }

        await Task.WhenAll(other, copy).WaitAsync(Patience);
        await node.CheckFilledAsync();
        Assert.That(node.Replica(1).Handle.Generation, Is.GreaterThan(7));
        files.PowerOff();
        await node.Node.KillAsync();
        files.PowerOn(1);
        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, NodeParts.Config);
        await again.CheckFilledAsync();
        Assert.That(await again.AddAsync(Bytes("count"), 100), Is.EqualTo(111));
    }

    [Category("Slow")]
    [Test]
    public async Task R65_A_copy_whose_source_falls_silent_after_some_parts_is_not_installed()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options);
        for (int i = 0; i < 3; i++)
            await UntilServedAsync(() => cluster[0].PutAsync(Bytes($"large {i}"), new byte[300_000]).AsTask());
        await CheckEqualAsync(cluster);
        ShardReplica replica = cluster[0].Replica(1);
        int parts = 0;
        Script(cluster[1], asked => asked.Kind == CopyRequestKind.Next && Interlocked.Increment(ref parts) == 2 ? [] : null);

        await Assert.ThatAsync(() => cluster[0].CopyAsync(replica, cluster[1].NodeId), Throws.InstanceOf<ShardForgeException>());
        Assert.That(cluster[0].Replica(1), Is.SameAs(replica));
        await UntilServedAsync(() => cluster[0].CopyAsync(replica, cluster[1].NodeId));
        await CheckEqualAsync(cluster);
    }

    [Category("Slow")]
    [Test]
    public async Task R65_An_older_copy_is_installed_only_if_the_log_still_has_the_entries_that_follow_it([Values] bool isCompacted)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options);
        await cluster[0].FillAsync("old");
        await CheckEqualAsync(cluster);
        byte[] older = (await cluster[1].Node.Repair.Reads.AskAsync(cluster[1].NodeId, new(CopyRequestKind.BeginCopy, 1), default))!;
        LogIndex copied = cluster[1].Node.FindGroup(s_shard)!.CommitIndex;
        Script(cluster[1], asked => asked.Kind == CopyRequestKind.BeginCopy ? older : null);
        await cluster[0].FillAsync();
        ShardReplica replica = cluster[0].Replica(1);

        if (isCompacted)
        {
            await EventuallyAsync(async () =>
            {
                await replica.ReleaseLogAsync(CancellationToken.None);
                return cluster[0].LogOf(replica.Replica).CompactedIndex > copied;
            }, "the log is compacted");
            await Assert.ThatAsync(() => cluster[0].CopyAsync(replica, cluster[1].NodeId), Throws.InstanceOf<ShardForgeException>());
        }
        else
        {
            await cluster[0].CopyAsync(replica, cluster[1].NodeId);
        }

        await CheckEqualAsync(cluster);
        await cluster[0].CheckFilledAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task R66_Only_a_majority_of_all_members_outvotes_a_replica_and_not_one_of_those_that_answer()
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 4, ReplicationFactor = 4, Durable = false });
        await cluster[0].FillAsync();
        ConcurrentQueue<int> outvoted = new();
        int silent = 0, odd = 0;
        foreach (int node in Enumerable.Range(1, 3))
        {
            Script(cluster[node], asked =>
            {
                if (asked.Kind == CopyRequestKind.Outvote)
                    outvoted.Enqueue(node);
                return node == silent || asked.Kind == CopyRequestKind.Outvote ? []
                    : node == odd && asked.Kind == CopyRequestKind.Next ? new MetadataWriter().Number(0).Bytes([1]).ToArray() : null;
            });
        }

        await EventuallyAsync(async () =>
        {
            (silent, odd) = cluster.LeaderOf(Bytes("k")) == 3 ? (2, 1) : (3, 1);
            return await cluster[0].Node.Repair.Comparison.RunAsync(s_shard, null, default) is { Count: 1 };
        }, "one of three replicas is named");
        Assert.That(outvoted, Is.Empty);

        silent = 0;
        await EventuallyAsync(
            async () => await cluster[0].Node.Repair.Comparison.RunAsync(s_shard, null, default) is not null && !outvoted.IsEmpty,
            "one of four replicas is outvoted");
        Assert.That(outvoted, Is.All.EqualTo(odd));
    }

    private static void Script(ShardForgeCluster node, Func<CopyRequest, byte[]?> answer) =>
        node.Node.Network.Register(PeerService.ReplicaReads, new ScriptedReads(node.Node.Repair.Reads, answer));

    private static async Task CheckEqualAsync(ShardForgeTestCluster cluster)
    {
        Dictionary<string, string>? differing = null;
        await EventuallyAsync(
            async () => (differing = await cluster[0].Node.Repair.Comparison.RunAsync(s_shard, null, default)) is not null,
            "the replicas are compared");
        Assert.That(differing, Is.Empty);
    }

    /// <summary>Leaves a request to the node if the script has no answer. An empty answer is a refusal.</summary>
    private sealed class ScriptedReads(ReplicaReadService inner, Func<CopyRequest, byte[]?> answer) : IPeerRequestHandler
    {
        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
            answer(CopyRequest.Decode(request.Payload.Span)!) switch
            {
                null => inner.HandleAsync(request, cancellationToken),
                [] => new(PeerReply.Empty),
                byte[] bytes => new(PeerReply.Copy(bytes)),
            };
    }
}
