using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Node.Monitoring;

/// <summary>
/// Judges this node's links together with those that the other nodes report: who should lead (R117), which link is down, and which leaders
/// are still reached through a third node. Thread-safe.
/// </summary>
internal sealed class LinkHealth(NodeCore core, OpenReplicas replicas, Router router, PeerHealth peers)
{
    // When a node dies, the reports of the others say so within this time.
    private static readonly TimeSpan s_reportLag = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan s_probeLife = 3 * Readiness.ProbeLimit;

    private readonly ConcurrentDictionary<ShardId, (string? Leader, long At)> _relayed = new();

    /// <summary>The nodes to which this one has no link, or a link on probation.</summary>
    public string[] BadLinks => [.. Others.Where(node => !core.Network.IsSound(node))];

    /// <summary>Whether this node's sound links reach no majority of the nodes.</summary>
    public bool IsPoorlyLinked => !LeavesMajority(BadLinks);

    private IEnumerable<string> Others => core.Metadata.Current?.NodesExcept(core.NodeId).Select(static node => node.NodeId) ?? [];

    /// <summary>Whether this node reaches a majority of the metadata group, directly or through a third node.</summary>
    public bool ReachesMajority(ClusterState state) => ReachesMajority(state, state.MetadataGroup);

    /// <summary>Whether this node reaches a majority of a group, directly or through a third node.</summary>
    public bool ReachesMajority(ClusterState state, GroupInfo group) =>
        PlacementPlanner.HasMajority(state, group.Replicas, node => core.IsReachable(node) || FindRelayTo(node) is not null);

    /// <summary>Whether a group may have a leader that only other nodes reach.</summary>
    public bool IsReachedByOthers(ClusterState state, GroupInfo group) =>
        group.Replicas.Any(replica => IsLongUnheard(replica.NodeId) && FindRelayTo(replica.NodeId) is not null)
        && ReachesMajority(state, group);

    /// <summary>Whether a node has sound links to this one, and to all that this one has sound links to.</summary>
    public bool IsAsWellLinked(string nodeId) => core.IsThisNode(nodeId) || (core.Network.IsSound(nodeId)
        && peers.Of(nodeId)?.BadLinks.Any(other => core.IsThisNode(other) || core.Network.IsSound(other)) != true);

    /// <summary>Whether a node has sound links to a majority, and confirms that its link to this one is bad.</summary>
    public bool IsBetterLinked(string nodeId) =>
        peers.Of(nodeId)?.BadLinks is { } bad && bad.Contains(core.NodeId, StringComparer.Ordinal) && LeavesMajority(bad);

    /// <summary>Whether a group's leader has just answered through a third node. The leader's name may be unknown.</summary>
    public bool IsRelayed(ShardId shard, out string? leader)
    {
        bool isRelayed = _relayed.TryGetValue(shard, out (string? Leader, long At) probe)
            && Stopwatch.GetElapsedTime(probe.At) < s_probeLife && Others.Any(core.Network.IsConnected);
        leader = isRelayed ? probe.Leader : null;
        return isRelayed;
    }

    public IEnumerable<HealthProblem> FindProblems() =>
        from node in Others
        where IsLongUnheard(node)
        let relay = FindRelayTo(node)
        where relay is not null
        select HealthProblem.Degraded(HealthProblemKinds.LinkDown, core.NodeId,
            $"The link from node {core.NodeId} to node {node} is down. Node {relay} reaches both, and relays their requests.",
            "Repair the network between the two nodes.");

    /// <summary>Asks for the leaders that this node does not hear, since they may be at the other end of a link that is down.</summary>
    public async Task ProbeAsync(ClusterState state)
    {
        HashSet<int> heard = [.. Others.SelectMany(node => peers.Of(node)?.Leads ?? [])];
        ShardId[] unheard = Others.All(core.Network.IsConnected) || !Others.Any(core.Network.IsConnected) ? []
            : [.. state.Shards.Select(static shard => shard.Shard).Prepend(ShardId.Metadata).Where(IsUnheard)];
        foreach (ShardId shard in _relayed.Keys.Except(unheard))
            _relayed.TryRemove(shard, out _);
        if (unheard.Length == 0)
            return;
        using Deadline deadline = new(Readiness.ProbeLimit, TimeProvider.System, CancellationToken.None, core.Stopping);
        await Parallel.ForEachAsync(unheard, new ParallelOptions { MaxDegreeOfParallelism = 16 }, (shard, _) => ProbeAsync(shard, deadline))
            .ConfigureAwait(false);

        bool IsUnheard(ShardId shard) => replicas.FindGroup(shard) is { } group ? group.Status.Leader is null
            : shard != ShardId.Metadata && !heard.Contains(shard.Value);
    }

    private async ValueTask ProbeAsync(ShardId shard, Deadline deadline)
    {
        if (deadline.Token.IsCancellationRequested)
            return;
        try
        {
            string? leader = null;
            if (shard == ShardId.Metadata)
                await core.Metadata.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            else
                leader = (await PingAsync().ConfigureAwait(false)).LeaderNode;
            _relayed[shard] = (leader, Stopwatch.GetTimestamp());
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The group has no leader, or none that a third node reaches.
        }

        ValueTask<ShardResponse> PingAsync() => router.ReadAsync(new PingRequest(), (_, map) => map.Find(shard), deadline);
    }

    private bool IsLongUnheard(string node) =>
        !core.IsReachable(node) && Stopwatch.GetElapsedTime(core.Network.LastHeard(node)) > s_reportLag;

    private string? FindRelayTo(string node) =>
        Others.FirstOrDefault(other => peers.Of(other)?.BadLinks.Contains(node, StringComparer.Ordinal) == false);

    private bool LeavesMajority(IReadOnlyList<string> badLinks) => 2 * badLinks.Count <= Others.Count();
}
