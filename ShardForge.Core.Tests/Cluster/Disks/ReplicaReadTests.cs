using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>The sessions in which a node lets others copy or hash a replica, and the verdicts that follow (R65, R66).</summary>
public sealed class ReplicaReadTests
{
    private static readonly ShardId s_shard = new(1);
    private static readonly CopyRequest s_copy = new(CopyRequestKind.BeginCopy, 1);

    [Test]
    public async Task R65_No_copy_is_given_of_a_replica_that_is_too_old_corrupt_or_in_doubt()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.FillAsync();
        Assert.That(await AskAsync(node, s_copy with { Index = new(1_000_000) }), Is.Null);
        Assert.That(await AskAsync(node, s_copy with { Target = 7 }), Is.Null);

        await AskAsync(node, new(CopyRequestKind.Judge, await ReachAsync(node), Verdict: "It differs."));
        Assert.That(node.FindProblem(HealthProblemKinds.ReplicaDiffers)?.Shards, Is.EqualTo([1]));
        Assert.That(await AskAsync(node, s_copy), Is.Null);
        await AskAsync(node, new(CopyRequestKind.Judge, await ReachAsync(node)));
        Assert.That(node.FindProblem(HealthProblemKinds.ReplicaDiffers), Is.Null);

        // A session that has hashed nothing takes no verdict.
        await AskAsync(node, new(CopyRequestKind.Outvote, await BeginAsync(node, s_copy), Verdict: "It differs."));
        Assert.That(node.Replica(1) is { Fault: null, Handle.Divergence: null });

        await files.CorruptAsync(node.Replica(1));
        await node.ScrubAsync();
        Assert.That(await AskAsync(node, new(CopyRequestKind.BeginHash, 1, new(1_000))), Is.Null);
        Assert.That(await AskAsync(node, s_copy), Is.Null);
    }

    [Test]
    public async Task Sessions_are_limited_and_their_numbers_mean_nothing_after_their_end_or_a_restart()
    {
        FaultyFileSystem files = new();
        List<long> sessions = [];
        await using (ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config))
        {
            await node.FillAsync();
            for (int i = 0; i < 64; i++)
                sessions.Add(await BeginAsync(node, s_copy));
            Assert.That(await AskAsync(node, s_copy), Is.Null);
            await node.Node.Repair.Reads.EndAsync(node.NodeId, sessions[0]);
            Assert.That(await AskAsync(node, new(CopyRequestKind.Next, sessions[0])), Is.Null);
            Assert.That(await AskAsync(node, new(CopyRequestKind.Next, sessions[1])), Is.Not.Null);
            sessions.Add(await BeginAsync(node, s_copy));
        }

        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, NodeParts.Config);
        await again.CheckFilledAsync();
        Assert.That(sessions, Does.Not.Contain(await BeginAsync(again, s_copy)));
    }

    [Test]
    public async Task R66_A_hash_at_an_index_that_has_passed_is_declined()
    {
        await using ShardForgeCluster node = await NodeParts.OpenAsync(new(), NodeParts.Config);
        await node.PutAsync("a", "1");
        await node.PutAsync("b", "2");
        long session = await BeginAsync(node, new(CopyRequestKind.BeginHash, 1, new(1)));
        Assert.That(await AskAsync(node, new(CopyRequestKind.Reach, session)), Is.EqualTo(new byte[] { 0 }));
    }

    [Test]
    public async Task R66_The_mark_of_an_outvoted_replica_is_durable_and_never_closes_the_only_copy()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.FillAsync();
        ShardReplica replica = node.Replica(1);
        string directory = replica.Options.Directory!, mark = $"differs-{replica.Handle.Generation}";
        files.Open(Path.Combine(directory, "differs-0"), FileOpenMode.CreateNew).Dispose();
        long session = await ReachAsync(node);
        files.KeepsLog = true;
        await AskAsync(node, new(CopyRequestKind.Outvote, session, Verdict: "It differs."));
        Assert.That(files.TakeLog().SkipWhile(line => line != $"open {mark}"), Does.Contain($"flush-directory {replica.Replica}"));
        await node.DisposeAsync();

        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, NodeParts.Config);
        await again.CheckFilledAsync();
        Assert.That(files.FileExists(Path.Combine(directory, "differs-0")), Is.False);
    }

    [Category("Slow")]
    [Test]
    public async Task R66_A_comparison_begins_again_further_ahead_and_stops_no_replica_without_a_majority()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { ShardCount = 1, Configure = static (_, config) => config with { ScrubBytesPerSecond = null } });
        await cluster[0].FillAsync();
        OddPeer[] peers = [new(cluster[1].Node.Repair.Reads, 1), new(cluster[2].Node.Repair.Reads, 2)];
        for (int i = 0; i < peers.Length; i++)
            cluster[i + 1].Node.Network.Register(PeerService.ReplicaReads, peers[i]);

        await EventuallyAsync(async () =>
        {
            Array.ForEach(peers, static peer => peer.Asked.Clear());
            return await cluster[0].Node.Repair.Comparison.RunAsync(s_shard, null, CancellationToken.None) is { Count: 3 };
        }, "all three replicas are named");

        foreach (OddPeer peer in peers)
        {
            Assert.That(string.Join(' ', peer.Asked.Select(static request => request.Kind)),
                Does.Match("^(BeginHash Reach End )+BeginHash Reach Next Judge End$"));
            Assert.That(peer.Asked.ElementAt(3).Index.Value, Is.GreaterThan(peer.Asked.First().Index.Value + 64));
        }

        Assert.That(cluster[0].Replica(1) is { Fault: null, Handle.Divergence: not null });
    }

    private static Task<byte[]?> AskAsync(ShardForgeCluster node, CopyRequest request) =>
        node.Node.Repair.Reads.AskAsync(node.NodeId, request, CancellationToken.None);

    private static async Task<long> BeginAsync(ShardForgeCluster node, CopyRequest request) =>
        new MetadataReader(await AskAsync(node, request)).Int64();

    private static async Task<long> ReachAsync(ShardForgeCluster node)
    {
        long session = 0;
        await EventuallyAsync(async () =>
        {
            session = await BeginAsync(node, new(CopyRequestKind.BeginHash, 1, new(node.Node.FindGroup(s_shard)!.CommitIndex.Value + 50)));
            return await AskAsync(node, new(CopyRequestKind.Reach, session)) is [1];
        }, "the state is held");
        return session;
    }

    /// <summary>Claims to have passed the first index that it is asked for, and has a hash of its own.</summary>
    private sealed class OddPeer(ReplicaReadService inner, byte hash) : IPeerRequestHandler
    {
        public ConcurrentQueue<CopyRequest> Asked { get; } = new();

        public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            CopyRequest asked = CopyRequest.Decode(request.Payload.Span)!;
            Asked.Enqueue(asked);
            return asked.Kind switch
            {
                CopyRequestKind.Reach when Asked.Count == 2 => PeerReply.Copy(new byte[] { 0 }),
                CopyRequestKind.Next => PeerReply.Copy(new MetadataWriter().Number(0).Bytes([hash]).ToArray()),
                _ => await inner.HandleAsync(request, cancellationToken),
            };
        }
    }
}
