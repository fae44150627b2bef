using System.Diagnostics;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Members;

/// <summary>Adds or removes one member at a time on the leader. A change takes effect when its entry is appended (R39).</summary>
/// <remarks>
/// A change is appended only if a majority of the new configuration is responding and has all committed entries. Otherwise the group would
/// stall, permanently if the silent members never return. Removing a silent member never needs more responses than before.
/// </remarks>
internal sealed class MemberChanges(RaftGroup group)
{
    private readonly IReplicaLog _log = group.Log.Stored;
    private int _isChanging;
    private ReplicaId _heldBack;            // the replica whose change was last refused for lack of a majority

    /// <inheritdoc cref="IRaftGroup.ChangeMemberAsync"/>
    public async ValueTask<bool> ChangeAsync(Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken)
    {
        if (group.Leader.Current is not { } leadership || leadership.Term != term || group.IsStopped)
            return false;
        if (Interlocked.Exchange(ref _isChanging, 1) != 0)
            return false;
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(
            cancellationToken, leadership.Token, group.Stopping);
        try
        {
            return await ChangeAsync(leadership, member, change, end.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;           // leadership was lost; the caller may retry on the new leader
        }
        finally
        {
            Volatile.Write(ref _isChanging, 0);
        }
    }

    private async ValueTask<bool> ChangeAsync(
        RaftLeadership leadership, RaftMember member, MemberChange change, CancellationToken cancellationToken)
    {
        // R39: an entry of this term and the previous change must be committed first.
        await group.Log.Waiters.WaitAsync(leadership.Barrier, leadership.Term, cancellationToken).ConfigureAwait(false);
        await group.Log.Waiters.WaitAsync(_log.LastConfiguration.Index, null, cancellationToken).ConfigureAwait(false);
        RaftMembers view = group.Members.View;
        bool isMember = view.Find(member.Replica) is not null;
        if (isMember == (change == MemberChange.Add))
            return true;
        // Removing the leader would leave the group without one for an election timeout, so the caller must transfer leadership first.
        if (change == MemberChange.Remove && (member.Replica == group.LocalReplica || view.Members.Count == 1))
            return false;
        if (change == MemberChange.Add
            && !await group.CatchUp.CatchUpAsync(leadership, group.Members.PeerFor(member), cancellationToken).ConfigureAwait(false))
            return false;

        List<RaftMember> members = [.. view.Members.Where(other => other.Replica != member.Replica)];
        if (change == MemberChange.Add)
            members.Add(member);
        members.Sort(static (left, right) => left.Replica.Value.CompareTo(right.Replica.Value));
        if (!await WouldHaveMajorityAsync(leadership, members, cancellationToken).ConfigureAwait(false))
        {
            // The caller keeps retrying, so log this only once.
            if (_heldBack != member.Replica)
                RaftLogMessages.MembersNotChanged(
                    group.Options.Logger, group.Shard, group.LocalReplica, change, member.Replica, member.NodeId);
            _heldBack = member.Replica;
            return false;
        }

        _heldBack = default;
        if (!leadership.AcceptsProposals || !ReferenceEquals(view, group.Members.View)
            || !TryAppend(leadership.Term, new RaftConfiguration(members).Encode(), out LogIndex index))
        {
            return false;
        }

        await group.Members.SwitchAsync(group.Stopping).ConfigureAwait(false);
        group.Node.Shipping.Add(group.Sender);
        RaftLogMessages.MembersChanged(group.Options.Logger, group.Shard, group.LocalReplica, change, member.Replica, member.NodeId, index);
        await group.Log.Waiters.WaitAsync(index, leadership.Term, cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <summary>
    /// Whether a majority of <paramref name="members"/>, counting this replica, responds and has every entry committed before the call.
    /// Waits up to two election timeouts for that.
    /// </summary>
    private async ValueTask<bool> WouldHaveMajorityAsync(
        RaftLeadership leadership, List<RaftMember> members, CancellationToken cancellationToken)
    {
        LogIndex committed = group.Log.Committed;
        long begun = Stopwatch.GetTimestamp();
        while (true)
        {
            long recently = group.Node.LeaseClock.GetTimestamp() - Ticks.Of(group.Node.ElectionTimeoutMin);
            if (members.Count(Answers) > members.Count / 2)
                return true;
            if (Stopwatch.GetElapsedTime(begun) > group.Node.ElectionTimeoutMax * 2)
                return false;
            await Task.Delay(ReplicaCatchUp.RetryDelay, cancellationToken).ConfigureAwait(false);

            bool Answers(RaftMember member)
            {
                if (member.Replica == group.LocalReplica)
                    return true;
                Follower follower = leadership.Of(group.Members.PeerFor(member).Ordinal);
                return follower.AnsweredSend > recently && follower.Matched >= committed;
            }
        }
    }

    private bool TryAppend(Term term, byte[] configuration, out LogIndex index)
    {
        index = default;
        try
        {
            return _log.TryAppend(term, RaftEntryKind.Configuration, configuration, out index);
        }
        catch (OverloadedException)
        {
            return false;           // the disk is full, which is transient
        }
        catch (Exception error)
        {
            group.OnLogFailed(error);
            return false;
        }
    }
}
