using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Node;

/// <summary>Notes in the event history what this node sees of members, links, replicas and shards. Thread-safe.</summary>
internal sealed class EventWatch(EventHistory history, string nodeId)
{
    private readonly Lock _gate = new();
    private readonly HashSet<string> _lost = new(StringComparer.Ordinal);
    private ClusterState? _last;

    public void OnLink(string peer, bool isConnected)
    {
        lock (_gate)
        {
            if (isConnected ? !_lost.Remove(peer) : !_lost.Add(peer))
                return;
            history.Note(key: null, EventHistory.Node,
                isConnected ? $"Node {nodeId} reaches node {peer} again." : $"Node {nodeId} has lost its link to node {peer}.");
        }
    }

    /// <summary>Notes the differences from the previous state. States may arrive out of order; older ones are ignored.</summary>
    public void OnState(ClusterState state)
    {
        lock (_gate)
        {
            ClusterState? before = _last;
            if (before?.Version >= state.Version)
                return;
            _last = state;
            if (before is null)
                return;
            foreach (NodeInfo node in state.Nodes)
                Compare(before.FindNode(node.NodeId), node);
            if (ReferenceEquals(before.Shards, state.Shards))
                return;
            Dictionary<ShardId, ShardInfo> shards = before.Shards.ToDictionary(static shard => shard.Shard);
            foreach (ShardInfo shard in state.Shards)
                Compare(shards.GetValueOrDefault(shard.Shard), shard, state.Version == before.Version + 1 ? state.Version : null);
        }
    }

    private void Compare(NodeInfo? before, NodeInfo now)
    {
        string? change = before?.InstanceId != now.InstanceId ? "has joined the cluster"
            : now.IsRemoved && !before.IsRemoved ? "was removed from the cluster"
            : now.IsLeaving && !before.IsLeaving ? "is leaving the cluster"
            : now.OpenCounter > before.OpenCounter ? "has started" : null;
        if (change is not null)
            history.Note($"{now.InstanceId} {now.OpenCounter} {change}", EventHistory.Node, $"Node {now.NodeId} {change}.");
    }

    // A leader can move back and forth, so only the version of the change identifies it. A node that has skipped versions leaves it to
    // the others.
    private void Compare(ShardInfo? before, ShardInfo now, ulong? version)
    {
        int id = now.Shard.Value;
        if (before is null)
        {
            history.Note($"shard {id}", EventHistory.Move,
                $"A split has made shard {id}, with the slots {now.Slots.First} to {now.Slots.Last}.");
            return;
        }

        foreach (RaftMember added in now.Group.Replicas.Where(each => before.Group.ReplicaOn(each.NodeId)?.Replica != each.Replica))
            history.Note($"added {added.Replica}", EventHistory.Move, $"Shard {id} has a new replica on node {added.NodeId}.");
        foreach (RaftMember gone in before.Group.Replicas.Where(replica => now.Group.ReplicaOn(replica.NodeId)?.Replica != replica.Replica))
            history.Note($"gone {gone.Replica}", EventHistory.Move, $"Shard {id} has left node {gone.NodeId}.");
        if (version is not null && now.PreferredLeader != before.PreferredLeader && now.Group.NodeOf(now.PreferredLeader) is { } leader)
            history.Note($"leader {id} {version}", EventHistory.Move, $"Node {leader} is to lead shard {id}.");
    }
}
