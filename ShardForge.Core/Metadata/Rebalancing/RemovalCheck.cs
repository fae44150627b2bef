using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// Checks whether a node can be removed now, by simulating the placement planner's steps for each group with a replica on it.
/// </summary>
/// <remarks>
/// etcd refuses a removal that would leave less than a responsive majority, and CockroachDB checks before decommissioning that each range
/// has somewhere to go. This check combines both: a removal proceeds although a node is down, provided that another node can take the
/// replica.
/// </remarks>
internal static class RemovalCheck
{
    /// <summary>A bound above the steps that any group needs: remove the dead members, add new ones, and remove the leaving one.</summary>
    private const int StepsMax = 64;

    /// <param name="state">The current state, in which the node may already be leaving.</param>
    /// <param name="nodeId">The node to remove.</param>
    /// <param name="isReachable">Tells whether a node is up.</param>
    /// <returns>The groups whose replica could not leave the node. The node can be removed if there are none.</returns>
    public static IReadOnlyList<StuckGroup> Find(ClusterState state, string nodeId, Func<string, bool> isReachable)
    {
        ClusterState leaving = MetadataImage.OfFormation(state).Apply(new LeaveNodeCommand(nodeId), out MetadataOutcome outcome).State;
        if (outcome != MetadataOutcome.Ok)
            return [];
        List<StuckGroup> stuck = [];
        Look(ShardId.Metadata, leaving.MetadataGroup, leaving with { Shards = [] });
        // Simulating each shard separately may change which node takes a replica, but not whether one can.
        foreach (ShardInfo shard in leaving.Shards)
            Look(shard.Shard, shard.Group, leaving with { Shards = [shard with { Split = null }] });
        return stuck;

        void Look(ShardId shard, GroupInfo group, ClusterState alone)
        {
            if (!group.IsOn(nodeId) || Simulate(alone, shard, nodeId, isReachable) is not { } end || !end.IsOn(nodeId))
                return;
            IEnumerable<string> others = end.Replicas.Select(static replica => replica.NodeId)
                .Where(other => !string.Equals(other, nodeId, StringComparison.Ordinal));
            stuck.Add(new(shard, [.. others.Order(StringComparer.Ordinal)]));
        }
    }

    private static GroupInfo Simulate(ClusterState state, ShardId shard, string nodeId, Func<string, bool> isReachable)
    {
        GroupInfo group = state.FindGroup(shard)!;
        for (int i = 0; i < StepsMax && group.IsOn(nodeId); i++)
        {
            MetadataCommand? step = group.Change switch
            {
                null => PlacementPlanner.NextOf(state, shard, isReachable),
                { Kind: MemberChange.Add } change when !isReachable(change.Replica.NodeId) =>
                    new CancelAddCommand(shard, change.Replica.Replica),
                { } change when PlacementPlanner.HasMajorityThroughout(state, group, change, isReachable) =>
                    new EndChangeCommand(shard, change.Replica.Replica),
                _ => null,
            };
            if (step is not null)
            {
                state = MetadataImage.OfFormation(state).Apply(step, out _).State;
            }
            else if (group.Change is { } waiting
                && PlacementPlanner.FindDead(state, group, isReachable, waiting.Replica.Replica) is { } dead)
            {
                // Remove the dead member first, as the group's leader would.
                GroupInfo without = group with { Replicas = [.. group.Replicas.Where(replica => replica != dead)] };
                state = shard == ShardId.Metadata
                    ? state with { MetadataGroup = without }
                    : state with { Shards = [state.Shards[0] with { Group = without }] };
            }
            else
            {
                break;
            }

            group = state.FindGroup(shard)!;
        }

        return group;
    }
}

/// <summary>A group whose replica cannot leave a node now.</summary>
/// <param name="Shard">The group's shard.</param>
/// <param name="Others">The nodes of its other members at the end of the simulation.</param>
internal readonly record struct StuckGroup(ShardId Shard, IReadOnlyList<string> Others);
