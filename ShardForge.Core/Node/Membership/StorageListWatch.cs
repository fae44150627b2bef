using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Tells the cluster this node's list of storage nodes (R136), and reports listed nodes that are not in the cluster.</summary>
internal sealed class StorageListWatch(NodeCore core)
{
    public async Task RunAsync()
    {
        try
        {
            await PublishAsync().ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (core.Stopping.IsCancellationRequested)
        {
            // The node stops.
        }
    }

    public IEnumerable<HealthProblem> FindProblems() => core.Config.Role.List.Count == 0 ? [] : FindAbsent()
        .Select(listed => HealthProblem.Degraded(HealthProblemKinds.NodeGone, listed.Name,
            $"StorageNodes of node {core.NodeId} names {listed}, which has not joined the cluster.",
            "Start it, or take it out of the list if it has been removed or is not wanted."));

    // Every node asks for a health report, so a search of all nodes for each entry would grow with the cube of their number.
    private IEnumerable<ListedNode> FindAbsent()
    {
        NodeInfo[] members = [.. core.Metadata.State.Nodes.Where(static node => !node.IsRemoved)];
        HashSet<string?> addresses = new(members.Select(static node => node.Address), StringComparer.OrdinalIgnoreCase);
        return core.Config.Role.List.Where(listed => listed != core.Config.Role.Own
            && !addresses.Contains(EndPointText.Format(listed.Address))
            && !Array.Exists(members, node => node.Listing.Name == listed.Name && core.IsReachable(node.NodeId)));
    }

    private async Task PublishAsync()
    {
        (MetadataService metadata, NodeRole role) = (core.Metadata, core.Config.Role);
        ListNodesCommand command = new(core.NodeId, core.Directory.Identity.InstanceId, (ulong)core.Directory.Identity.OpenCount,
            role.Own?.Name ?? "", string.Join(',', role.List.Select(static node => node.Name).Order(StringComparer.Ordinal)));

        // A state that has this run also has everything that earlier runs have recorded.
        ClusterState registered = await metadata.WaitForAsync(
            state => state.FindNode(core.NodeId)?.OpenCounter == command.OpenCounter, core.Stopping).ConfigureAwait(false);
        if (registered.FindNode(core.NodeId)!.Listing is var before && command.After(before) == before)
            return;
        await metadata.ProposeAsync(command, core.Stopping).ConfigureAwait(false);
    }
}
