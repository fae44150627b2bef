using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.OnDotNext;
using ShardForge.Network;

namespace ShardForge.Consensus.Elections;

/// <summary>Leadership transfer: the leader brings a successor up to date, steps down, and tells all members whom to elect.</summary>
/// <remarks>
/// Simply stepping down would leave the group without a leader for an election timeout. <see cref="Candidacy.OnLeadershipTransfer"/> is the
/// receiving side.
/// </remarks>
internal sealed class LeadershipTransfer(RaftGroup group)
{
    /// <summary>The most entries by which an explicitly chosen successor may lag when the transfer starts.</summary>
    private const int ChosenHeirLagMax = 1_000;

    /// <inheritdoc cref="IRaftGroup.TransferLeadershipAsync"/>
    public async ValueTask<bool> TransferAsync(ReplicaId? target, bool canWait, CancellationToken cancellationToken)
    {
        if (group.Leader.Current is not { } leadership || group.IsStopped)
            return false;
        if (target == group.LocalReplica || PickSuccessor(leadership, target) is not { } heir)
            return false;
        Follower follower = leadership.Of(heir.Ordinal);
        // A transfer to a chosen replica is retried later. Blocking proposals while it catches up would cost clients too much.
        if (target is not null && group.Log.Stored.LastIndex.Value - follower.Matched.Value > ChosenHeirLagMax)
            return false;

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, group.Stopping);
        limit.CancelAfter(group.Node.ElectionTimeoutMax * 2);
        try
        {
            if (!await group.StateMachine.PrepareLeadershipTransferAsync(canWait, limit.Token).ConfigureAwait(false))
                return false;
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }

        leadership.CloseProposals();
        try
        {
            while (follower.Matched < group.Log.Stored.LastIndex)
            {
                if (await group.Leader.ConfirmAsync(leadership.Term, limit.Token).ConfigureAwait(false) is null)
                    return false;
            }

            if (!await group.Election.StepDownAsync(limit.Token).ConfigureAwait(false))
                return false;
            // Stepping down has ended the lease for this term, before any message is sent that could help elect another leader (R04).
            await TellAllAsync(leadership.Term, heir, limit.Token).ConfigureAwait(false);
            return await group.Feed.WaitForLeaderAsync(heir.Member.Replica, limit.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
        finally
        {
            leadership.ReopenProposals();
        }
    }

    private RaftPeer? PickSuccessor(RaftLeadership leadership, ReplicaId? target)
    {
        RaftPeer? best = null;
        long recently = group.Node.LeaseClock.GetTimestamp() - Ticks.Of(group.Node.ElectionTimeoutMin);
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            bool isCandidate = leadership.Of(peer.Ordinal).AnsweredSend > recently && (target is null || peer.Member.Replica == target);

            // The leader would refuse all writes while it waits in vain, however few entries the replica lacks.
            isCandidate = isCandidate && !group.CatchUp.NeedsSnapshot(peer.Member.Replica);
            if (isCandidate && (best is null || leadership.Of(peer.Ordinal).Matched > leadership.Of(best.Ordinal).Matched))
                best = peer;
        }

        return best;
    }

    private async Task TellAllAsync(Term term, RaftPeer heir, CancellationToken cancellationToken)
    {
        group.Candidacy.ForgetLeader(term);
        // Tell the successor last, when the others are free to vote for it, but do not wait long for a member that may be down.
        Task others = Task.WhenAll(group.Members.View.Remote
            .Where(peer => peer != heir)
            .Select(peer => TellAsync(peer, term, heir.Member.Replica, cancellationToken)));
        await others.WaitAsync(group.Node.ElectionTimeoutMin / 4, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await TellAsync(heir, term, heir.Member.Replica, cancellationToken).ConfigureAwait(false);
        await others.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task TellAsync(RaftPeer peer, Term term, ReplicaId heir, CancellationToken cancellationToken)
    {
        PeerBuffer message = RaftMessage.Create(peer.Header(RaftMessageKind.TransferLeadership, term), 8);
        RaftMessage.Write(message, (long)heir.Value);
        try
        {
            using PeerBuffer reply = await peer.RequestAsync(
                message, bulk: false, group.Node.ElectionTimeoutMin / 2, cancellationToken).ConfigureAwait(false);
            peer.Read(reply, RaftMessageKind.TransferLeadership, bodyBytes: 0);
        }
        catch (ReplicaUnavailableException)
        {
            // The member will notice through its election timeout.
        }
    }
}
