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
        SupportedFeatureLevel = Math.Max(state!.FeatureLevel, FeatureLevels.ClientNodes),
    })];

    public bool Contains(string nodeId) => _ids.Contains(nodeId);

    /// <summary>Returns the list for a state and its leases, which is this one if neither has changed.</summary>
    public ClientNodeList For(ClusterState? newState, LockLeases newLeases) =>
        ReferenceEquals(state, newState) && ReferenceEquals(leases, newLeases) ? this : new(newState, newLeases);
}
