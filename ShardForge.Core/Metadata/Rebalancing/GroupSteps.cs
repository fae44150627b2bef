using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// A pure function that decides how a group's leader reconciles its members with the metadata group's record, while always keeping a
/// responsive majority.
/// </summary>
/// <remarks>
/// <para>A recorded removal must wait if other members have gone down since. If one of those is itself doomed (its node is being removed,
/// or came back empty), it is removed first, ahead of the plan. Removing it endangers no majority and unblocks the recorded step. The
/// leader has the metadata group record that removal afterwards.</para>
/// <para>Conversely, a leader with an outdated state may add a member after that step was cancelled. The member's node deletes the replica,
/// so it must be removed here, or it would count in every majority forever.</para>
/// </remarks>
internal static class GroupSteps
{
    /// <param name="state">The latest cluster state known to this node, which may be outdated.</param>
    /// <param name="shard">A shard that this node leads.</param>
    /// <param name="group">The shard's group in that state.</param>
    /// <param name="members">The members in the group's current Raft configuration.</param>
    /// <param name="local">This node's replica.</param>
    /// <param name="isReachable">Tells whether a node is up.</param>
    /// <returns>The next step, or null if there is nothing to do or the group must wait.</returns>
    public static GroupStep? Next(
        ClusterState state, ShardId shard, GroupInfo group, IReadOnlyList<RaftMember> members, ReplicaId local,
        Func<string, bool> isReachable)
    {
        GroupInfo present = group with { Replicas = members };
        if (group.Change is { } change)
        {
            bool mayGo = change.Kind == MemberChange.Add || !members.Contains(change.Replica);
            if (mayGo || PlacementPlanner.HasMajorityThroughout(state, present, change, isReachable))
                return new ApplyChangeStep(change);
            RaftMember? dead = PlacementPlanner.FindDead(state, present, isReachable, besides: change.Replica.Replica);
            return dead is { } found && found.Replica != local ? new RemoveMemberStep(found) : null;
        }

        foreach (RaftMember member in members)
        {
            if (member.Replica != local && group.NodeOf(member.Replica) is null && state.IsGone(member.Replica))
                return new RemoveMemberStep(member);
        }

        foreach (RaftMember named in group.Replicas)
        {
            // If this node's state is outdated, the command's placement epoch makes it a no-op.
            if (!members.Contains(named) && PlacementPlanner.IsDead(state, named, isReachable))
                return new RecordStep(new RemoveReplicaCommand(shard, group.PlacementEpoch, named.Replica));
        }

        return null;
    }
}

/// <summary>An action for a group's leader.</summary>
internal abstract record GroupStep;

/// <summary>Make the recorded membership change, then record its completion.</summary>
internal sealed record ApplyChangeStep(ReplicaChange Change) : GroupStep;

/// <summary>Remove a member whose removal the metadata group has not recorded.</summary>
internal sealed record RemoveMemberStep(RaftMember Member) : GroupStep;

/// <summary>Have the metadata group record a change that has already happened.</summary>
internal sealed record RecordStep(MetadataCommand Command) : GroupStep;
