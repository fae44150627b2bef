using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Group;

/// <summary>A command about one run of a node. It does nothing once the node has registered another run.</summary>
internal abstract record DeploymentCommand(string NodeId, Guid InstanceId, ulong OpenCounter) : MetadataCommand
{
    /// <summary>Returns the changed state, or null if nothing changes.</summary>
    public ClusterState? Apply(ClusterState state, out MetadataOutcome outcome)
    {
        NodeInfo? node = state.FindNode(NodeId);
        bool isCurrent = node is { IsRemoved: false } && node.InstanceId == InstanceId && node.OpenCounter == OpenCounter;
        outcome = isCurrent ? MetadataOutcome.Ok : MetadataOutcome.Outdated;
        return isCurrent ? Change(state, node!) : null;
    }

    protected abstract ClusterState? Change(ClusterState state, NodeInfo node);

    protected static ClusterState With(ClusterState state, NodeInfo changed) =>
        state with { Nodes = [.. state.Nodes.Select(node => node.NodeId == changed.NodeId ? changed : node)] };
}

/// <summary>Records a node's list of storage nodes, and the name of its own entry, which is empty if it has none (R136).</summary>
internal sealed record ListNodesCommand(string NodeId, Guid InstanceId, ulong OpenCounter, string Name, string List)
    : DeploymentCommand(NodeId, InstanceId, OpenCounter)
{
    /// <summary>The node's record after this command.</summary>
    public NodeListing After(NodeListing before) =>
        List is "" ? NodeListing.None
        : Name is "" ? before with { List = List, WasDropped = true }
        : new(Name, List, before.WasDropped && before.List.Split(',').Contains(Name, StringComparer.Ordinal));

    protected override ClusterState? Change(ClusterState state, NodeInfo node)
    {
        NodeListing before = node.Listing, after = After(before);
        return after == before ? null : state with { Nodes = [.. state.Nodes.Select(each => each with { Listing = ListingOf(each) })] };

        NodeListing ListingOf(NodeInfo other)
        {
            if (other == node)
                return after;

            // A directory with the id node-1 ran under the entry shop-0. It was wiped, and the new one has the entry's name as its id.
            if (Name is not "" && other.Listing.Name == Name)
                return other.Listing with { Name = "", WasDropped = true };
            return List is not "" && before.Lists(other) && !after.Lists(other) ? other.Listing with { WasDropped = true } : other.Listing;
        }
    }
}

/// <summary>Records that a node is stopping gracefully (R138).</summary>
internal sealed record StopNodeCommand(string NodeId, Guid InstanceId, ulong OpenCounter, bool MayRejoin)
    : DeploymentCommand(NodeId, InstanceId, OpenCounter)
{
    // The new placement epochs void every step that was planned without knowing of the stop, and is not recorded yet.
    protected override ClusterState? Change(ClusterState state, NodeInfo node) => node.Stop is not null ? null
        : With(state, node with { Stop = new(state.Version, MayRejoin) }) with
        {
            MetadataGroup = Fenced(state.MetadataGroup),
            Shards = [.. state.Shards.Select(static shard => shard with { Group = Fenced(shard.Group) })],
        };

    private static GroupInfo Fenced(GroupInfo group) => group with { PlacementEpoch = group.PlacementEpoch + 1 };
}

/// <summary>Removes a node that is gone, unless it has replicas or has come back since the removal was planned.</summary>
internal sealed record ForgetNodeCommand(string NodeId, Guid InstanceId, ulong OpenCounter)
    : DeploymentCommand(NodeId, InstanceId, OpenCounter)
{
    protected override ClusterState? Change(ClusterState state, NodeInfo node) => state.HasReplicasOn(NodeId) ? null
        : With(state, node with { IsRemoved = true, IsLeaving = false, Listing = NodeListing.None, Stop = null });
}
