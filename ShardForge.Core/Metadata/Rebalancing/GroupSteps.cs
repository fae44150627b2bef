using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides how a group's leader brings its members to what the metadata group has recorded, without ever losing a majority that
/// answers. A pure function.</summary>
/// <remarks>
/// <para>A removal may have been recorded before other members went down, and has to wait then. Where one of those is to go as well (its
/// node is being removed, or came back empty), that one is taken out first, out of turn: it costs no majority, and the recorded step can
/// end. Group 0 still names it, so the leader has its removal recorded afterwards.</para>
/// <para>The other way round, a member may have come in by a leader that still saw the step which added it when that was cancelled and
/// over: its node deletes it, and the group would count it in every majority for good.</para></remarks>
internal static class GroupSteps
{
    /// <param name="state">As this node knows it; it may be behind.</param>
    /// <param name="shard">The shard that this node leads.</param>
    /// <param name="group">Its group in that state.</param>
    /// <param name="members">The members by the configuration that counts in the group.</param>
    /// <param name="local">This node's replica.</param>
    /// <param name="isReachable">Whether a node is up.</param>
    /// <returns>Null: there is nothing to do, or it has to wait for others.</returns>
    public static GroupStep? Next(
        ClusterState state, ShardId shard, GroupInfo group, IReadOnlyList<RaftMember> members, ReplicaId local,
        Func<string, bool> isReachable)
    {
        GroupInfo present = group with { Replicas = members };
        if (group.Change is { } change)
        {
            bool mayGo = change.Kind == MemberChange.Add || !members.Contains(change.Replica);
            if (mayGo || PlacementPlanner.HasMajorityThroughout(state, present, change, isReachable))
                return new CarryOutStep(change);
            RaftMember? dead = PlacementPlanner.FindDead(state, present, isReachable, besides: change.Replica.Replica);
            return dead is { } found && found.Replica != local ? new TakeOutStep(found) : null;
        }

        foreach (RaftMember member in members)
        {
            if (member.Replica != local && group.NodeOf(member.Replica) is null && state.IsGone(member.Replica))
                return new TakeOutStep(member);
        }

        foreach (RaftMember named in group.Replicas)
        {
            // Where this node's state is behind, the step is outdated and changes nothing.
            if (!members.Contains(named) && PlacementPlanner.IsDead(state, named, isReachable))
                return new RecordStep(new RemoveReplicaCommand(shard, group.PlacementEpoch, named.Replica));
        }

        return null;
    }
}

/// <summary>What a group's leader is to do.</summary>
internal abstract record GroupStep;

/// <summary>Change the members as it is recorded, and have the end recorded.</summary>
internal sealed record CarryOutStep(ReplicaChange Change) : GroupStep;

/// <summary>Take a member out that is not recorded, or not yet.</summary>
internal sealed record TakeOutStep(RaftMember Member) : GroupStep;

/// <summary>Have the metadata group record what is the case already.</summary>
internal sealed record RecordStep(MetadataCommand Command) : GroupStep;
