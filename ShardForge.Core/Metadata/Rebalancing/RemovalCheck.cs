using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Finds out whether a node can be removed now: simulates the placement planner's steps for each group that has a replica on the
/// node. A pure function.</summary>
/// <remarks>etcd refuses a removal after which fewer members answer than a majority; CockroachDB tries, before it takes a node out,
/// whether each of its ranges has a place elsewhere. This is both: where another node can take the replica, a removal goes on although
/// one is down.</remarks>
internal static class RemovalCheck
{
    /// <summary>More steps than one group ever needs: the dead go, others come, the leaving one goes.</summary>
    private const int StepsMax = 64;

    /// <param name="state">The state as it is; whether the node leaves already makes no difference.</param>
    /// <param name="nodeId">The node that is to go.</param>
    /// <param name="isReachable">Whether a node is up.</param>
    /// <returns>The groups that would keep their replica there; none: the node can go.</returns>
    public static IReadOnlyList<StuckGroup> Find(ClusterState state, string nodeId, Func<string, bool> isReachable)
    {
        ClusterState leaving = MetadataImage.OfFormation(state).Apply(new LeaveNodeCommand(nodeId), out MetadataOutcome outcome).State;
        if (outcome != MetadataOutcome.Ok)
            return [];
        List<StuckGroup> stuck = [];
        Look(ShardId.Metadata, leaving.MetadataGroup, leaving with { Shards = [] });
        // One shard at a time: which of the free nodes takes a replica may differ then, and whether one can does not.
        foreach (ShardInfo shard in leaving.Shards)
            Look(shard.Shard, shard.Group, leaving with { Shards = [shard with { Split = null }] });
        return stuck;

        void Look(ShardId shard, GroupInfo group, ClusterState alone)
        {
            if (!group.IsOn(nodeId) || PlayThrough(alone, shard, nodeId, isReachable) is not { } end || !end.IsOn(nodeId))
                return;
            IEnumerable<string> others = end.Replicas.Select(static replica => replica.NodeId)
                .Where(other => !string.Equals(other, nodeId, StringComparison.Ordinal));
            stuck.Add(new(shard, [.. others.Order(StringComparer.Ordinal)]));
        }
    }

    private static GroupInfo PlayThrough(ClusterState state, ShardId shard, string nodeId, Func<string, bool> isReachable)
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
                // As the group's leader does.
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
/// <param name="Shard">The group.</param>
/// <param name="Others">Where its other members would be.</param>
internal readonly record struct StuckGroup(ShardId Shard, IReadOnlyList<string> Others);
