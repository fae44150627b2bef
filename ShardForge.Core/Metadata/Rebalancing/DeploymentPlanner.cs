using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// Plans one round of placement for a cluster whose nodes come and go, as a pure function. It tells <see cref="PlacementPlanner"/> which
/// nodes to count on, puts the steps of <see cref="StopPlanner"/> first, and forgets the nodes that are no longer needed.
/// </summary>
internal static class DeploymentPlanner
{
    /// <summary>How long a node that stopped gracefully keeps its replicas, unless <c>node.replace-after</c> is set.</summary>
    private static readonly TimeSpan s_stopGrace = TimeSpan.FromMinutes(1);

    /// <summary>How long a node without replicas stays a member after it has vanished without a graceful stop.</summary>
    /// <remarks>It may only be paused or cut off, and would be refused when it continues. Waiting costs no replica and no vote.</remarks>
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(10);

    /// <summary>After how long the replicas of an unreachable node are rebuilt elsewhere, or null if they never are.</summary>
    /// <remarks>
    /// By default, that happens only to the one node with replicas that is down. Several at once are more likely cut off than dead, and
    /// copying all their data would fill and slow the nodes on which the cluster then depends.
    /// </remarks>
    public static TimeSpan? GraceOf(ClusterState state, NodeInfo node, Func<string, bool> isReachable)
    {
        if (state.ChangedSettings.Find(ClusterSetting.ReplaceAfter.Name)?.Value is not null)
            return state.ReplaceAfter ?? (node.Stop is null ? null : s_stopGrace);
        if (node.Stop is not null)
            return s_stopGrace;
        return state.NodesExcept(node.NodeId).Any(other => !isReachable(other.NodeId) && state.HasReplicasOn(other.NodeId))
            ? null : state.ReplaceAfter;
    }

    /// <param name="state">The current cluster state.</param>
    /// <param name="goneFor">The nodes that the planning node cannot reach, and for how long.</param>
    /// <param name="homes">The shards that belong together, or null if none do.</param>
    public static IReadOnlyList<MetadataCommand> Plan(
        ClusterState state, IReadOnlyDictionary<string, TimeSpan> goneFor, HomeLayout? homes = null)
    {
        StopPlanner stops = new(state, IsUp);
        HashSet<string> unlisted = NodeListing.FindUnlisted(state, stops.Stays);
        HashSet<string> overdue = [.. state.Nodes.Where(node => !IsUp(node.NodeId) && IsGoneFor(node, GraceOf(state, node, IsUp)))
            .Select(static node => node.NodeId)];

        // An unlisted node is emptied like one that is being removed. But its process still serves the application, so it stays a member
        // until it stops, and it gets replicas again if the deployment is rolled back.
        ClusterState emptying = state with
        {
            Nodes = [.. state.Nodes.Select(node => unlisted.Contains(node.NodeId) ? node with { IsLeaving = true } : node)],
        };
        return
        [
            .. stops.Plan(),
            .. PlacementPlanner.Plan(emptying, stops.Stays, PlacementLoop.ChangesMaxOf(state), overdue, homes)
                .Where(step => step is not RemoveNodeCommand removal || !unlisted.Contains(removal.NodeId)),
            .. state.Nodes.Where(node => node.IsActive && IsGoneFor(node, PatienceWith(node)) && !state.HasReplicasOn(node.NodeId))
                .Select(static node => new ForgetNodeCommand(node.NodeId, node.InstanceId, node.OpenCounter)),
        ];

        bool IsUp(string nodeId) => !goneFor.ContainsKey(nodeId);

        bool IsGoneFor(NodeInfo node, TimeSpan? time) => goneFor.TryGetValue(node.NodeId, out TimeSpan gone) && gone >= time;

        TimeSpan? PatienceWith(NodeInfo node)
        {
            if (unlisted.Contains(node.NodeId))
                return node.Stop is null && !IsSuperseded(node) ? s_patience : TimeSpan.Zero;

            // Nobody dials a removed node, so a sole founder would return to a second cluster, and never learn of the first.
            if (node.Stop is { MayRejoin: false })
                return null;
            if (!state.MayHoldReplicas(node))
                return node.Stop is null ? s_patience : TimeSpan.Zero;
            return node.Stop is not null && !IsExpected(node) ? GraceOf(state, node, IsUp) : null;
        }

        bool IsSuperseded(NodeInfo node) => state.NodesExcept(node.NodeId).Any(other => other.Address == node.Address);

        bool IsExpected(NodeInfo node) => state.Nodes.Any(other => other is { IsActive: true, Stop: null } && other.Listing.Lists(node));
    }
}
