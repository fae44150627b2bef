using ShardForge.Metadata.History;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Members;

/// <summary>The client nodes that are members: the holders of lock leases that the cluster state does not name (R130).</summary>
internal sealed class ClientNodeList(ClusterState? state, LockLeases leases)
{
    private readonly SortedSet<string> _ids = new(
        leases.Live.Select(static lease => lease.NodeId).Where(id => state is not null && state.FindNode(id) is null),
        StringComparer.Ordinal);

    /// <summary>The client nodes in the order of their ids, described like nodes without an address or a directory.</summary>
    public IReadOnlyList<NodeInfo> Nodes => field ??= [.. _ids.Select(id => new NodeInfo
    {
        NodeId = id,
        Address = "",
        InstanceId = Guid.Empty,
        OpenCounter = 0,
        SupportedFeatureLevel = state!.FeatureLevel,
    })];

    public bool Contains(string nodeId) => _ids.Contains(nodeId);

    /// <summary>The client nodes that were forgotten without a goodbye, and when.</summary>
    private IReadOnlyList<(NodeInfo Node, long At)> Silent { get; init; } = [];

    /// <summary>The client nodes whose snapshots hold history: the members, and for a while those that may only be paused (R28).</summary>
    public IEnumerable<NodeInfo> WithSnapshots(TimeProvider time) => Nodes.Concat(StillSilent(time).Select(static each => each.Node));

    /// <summary>Returns the list for a state and its leases, which is this one if neither has changed.</summary>
    public ClientNodeList For(ClusterState? newState, LockLeases newLeases, TimeProvider time, Func<string, bool> hasLeft)
    {
        if (ReferenceEquals(state, newState) && ReferenceEquals(leases, newLeases))
            return this;
        HashSet<string> live = [.. newLeases.Live.Select(static lease => lease.NodeId)];
        IEnumerable<(NodeInfo Node, long At)> known = StillSilent(time).Concat(Nodes.Select(node => (node, time.GetTimestamp())));
        return new(newState, newLeases)
        {
            Silent = [.. known.Where(each => !live.Contains(each.Node.NodeId) && !hasLeft(each.Node.NodeId))],
        };
    }

    private IEnumerable<(NodeInfo Node, long At)> StillSilent(TimeProvider time) =>
        Silent.Where(each => time.GetElapsedTime(each.At) < SnapshotReports.SilenceMax);
}
