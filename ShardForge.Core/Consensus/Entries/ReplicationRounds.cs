using System.Buffers.Binary;
using System.Diagnostics;
using System.Runtime.InteropServices;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.OnDotNext;
using ShardForge.Consensus.Snapshots;
using ShardForge.Network;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// Sends the leader's request-and-response appends (replication rounds). They confirm who still follows, find each follower's position in
/// the log, and bring it up to date.
/// </summary>
/// <remarks>
/// DotNext starts a round for all members at once (see <see cref="OnDotNext.LeaderElection"/>). A follower that <see cref="EntrySender"/>
/// pipelines to gets only an empty append, or nothing if it has just answered. Every append has a time limit; otherwise a hung majority
/// would keep the leader in office indefinitely.
/// </remarks>
internal sealed class ReplicationRounds(RaftGroup group)
{
    /// <summary>How long pipelining stays off after a follower stalled, in case only requests with responses get through.</summary>
    private static readonly TimeSpan s_distrust = TimeSpan.FromSeconds(1);

    private readonly IReplicaLog _log = group.Log.Stored;

    /// <summary>Sends one follower its append of a round.</summary>
    /// <param name="peer">The follower.</param>
    /// <param name="term">The leader's term.</param>
    /// <param name="entries">The entries that DotNext believes the follower lacks.</param>
    /// <param name="previous">The index of the entry before them.</param>
    /// <param name="previousTerm">The term of that entry.</param>
    /// <param name="cancellationToken">Cancelled when the leadership ends.</param>
    /// <exception cref="ReplicaUnavailableException">The follower did not answer.</exception>
    public ValueTask<AppendOutcome> SendAsync(
        RaftPeer peer, Term term, EntryRange entries, LogIndex previous, Term previousTerm, CancellationToken cancellationToken)
    {
        RaftLeadership? leadership = group.Leader.In(term);
        if (leadership?.NewerTerm is { } newer)
            return new(new AppendOutcome(newer, RaftAppendResult.Rejected, default));
        Follower? follower = leadership?.Of(peer.Ordinal);
        if (follower is not null)
        {
            long now = Stopwatch.GetTimestamp();
            follower.ProbeIfStalled(now - Ticks.Of(group.Node.ElectionTimeoutMin / 2), now + Ticks.Of(s_distrust));
        }

        LogIndex matched = follower?.Matched ?? default;
        if (follower is null || matched == default || _log.TermAt(matched) is not { } matchedTerm)
        {
            return entries.IsGone
                ? ValueTask.FromException<AppendOutcome>(new ReplicaUnavailableException($"Entries for {peer} were compacted."))
                : SendAppendAsync(peer, term, entries, previous, previousTerm, cancellationToken);
        }

        // DotNext sees no pipelined entries, and ends its range where the log ended when the round began. A follower that got one such
        // range for each waiting round would never catch up with busy writers, so the match index is used as soon as it is known.
        if (!follower.IsReplicating)
            return SendMissingAsync(peer, term, matched, matchedTerm, cancellationToken);
        if (matched.Value < previous.Value + entries.Count)
            // A missed send is made up for here, so it is never delayed beyond the next round.
            group.Node.Shipping.Add(group.Sender);
        return group.Heartbeats.HasJustAnswered(follower)
            ? new(new AppendOutcome(term, RaftAppendResult.ReplicatedWithLeaderTerm, matched))
            : SendHeartbeatAsync(peer, follower, term, matched, matchedTerm, cancellationToken);
    }

    /// <summary>Sends one follower a snapshot, in a round that found the needed entries compacted.</summary>
    public async ValueTask<AppendOutcome> SendSnapshotAsync(
        RaftPeer peer, Term term, RaftSnapshot snapshot, CancellationToken cancellationToken)
    {
        // The snapshot was made for another, lagging member. This follower still counts towards the round, so send it a heartbeat.
        if (group.Leader.In(term)?.Of(peer.Ordinal) is { } follower && follower.Matched is var matched
            && _log.TermAt(matched) is { } matchedTerm)
            return await SendHeartbeatAsync(peer, follower, term, matched, matchedTerm, cancellationToken).ConfigureAwait(false);
        (Term answered, SnapshotResult result) = await group.SnapshotsOut.SendAsync(peer, term, snapshot,
            cancellationToken).ConfigureAwait(false);
        group.Election.RequestRound();
        bool isRefused = result == SnapshotResult.Rejected;
        return new(answered, isRefused ? RaftAppendResult.Rejected : RaftAppendResult.ReplicatedWithLeaderTerm, default);
    }

    /// <summary>Sends the entries after the follower's match index, as many as fit into one append.</summary>
    private ValueTask<AppendOutcome> SendMissingAsync(
        RaftPeer peer, Term term, LogIndex matched, Term matchedTerm, CancellationToken cancellationToken)
    {
        EntryRange missing;
        try
        {
            missing = EntryRange.Of(_log, matched.Next, _log.LastIndex, group.Options.AppendBytesMax);
        }
        catch (ArgumentOutOfRangeException error)
        {
            return ValueTask.FromException<AppendOutcome>(new ReplicaUnavailableException($"Entries for {peer} were compacted.", error));
        }

        return SendAppendAsync(peer, term, missing, matched, matchedTerm, cancellationToken);
    }

    /// <summary>Sends entries, and updates the follower's progress from the response.</summary>
    private async ValueTask<AppendOutcome> SendAppendAsync(
        RaftPeer peer, Term term, EntryRange entries, LogIndex previous, Term previousTerm, CancellationToken cancellationToken)
    {
        LogIndex end = new(previous.Value + entries.Count);
        RaftAppendHead head = new()
        {
            Previous = previous,
            PreviousTerm = previousTerm,
            Commit = group.Sender.CommitToSend(end),
            KeptFrom = group.Leader.HeldByAll(),
        };
        PeerBuffer message = WriteAppend(peer, term, head, entries);
        if (cancellationToken.IsCancellationRequested)
        {
            // The token is cancelled before any entry of another leader is appended, so the message may hold that leader's entries under
            // our term.
            message.Dispose();
            cancellationToken.ThrowIfCancellationRequested();
        }

        long sentAt = Stopwatch.GetTimestamp();
        TimeSpan limit = TimeLimit(message.Length);
        using PeerBuffer reply = await peer.RequestAsync(message, bulk: false, limit, cancellationToken).ConfigureAwait(false);
        RaftAnswer answer = peer.Read(reply, RaftMessageKind.Append, RaftMessage.AppendAnswerBytes);
        RaftAppendResult result = (RaftAppendResult)answer.Body.Span[0];
        LogIndex last = new(BinaryPrimitives.ReadInt64LittleEndian(answer.Body.Span[1..]));
        group.Options.PeerLogEndReported(DurableLogEnd.Read(answer.Body.Span[10..]));
        bool isAccepted = result is RaftAppendResult.Replicated or RaftAppendResult.ReplicatedWithLeaderTerm;

        // A follower that has compacted the previous entry names its commit index, up to which its log equals every later leader's.
        bool isAhead = result == RaftAppendResult.Rejected && last > previous && last <= _log.LastIndex;
        LogIndex matched = isAccepted ? (last < end ? last : end) : isAhead ? last : default;
        if (answer.Term <= term)
            OnAnswered(peer, term, sentAt, matched, hasRoom: answer.Body.Span[9] == 0);

        if (isAccepted)
        {
            // Report every accepting follower as up to date: DotNext's rounds only confirm leadership and do not decide commits.
            result = RaftAppendResult.ReplicatedWithLeaderTerm;
            if (entries.IsCapped && last >= end)        // a follower with an apply backlog accepts less
                group.Election.RequestRound();
        }
        else if (result == RaftAppendResult.Rejected && answer.Term <= term && last < previous)
        {
            // The follower has said where to compare the logs next. Retry at once only if that is a step back, to avoid spinning.
            group.Election.RequestRound();
        }

        return new(answer.Term, result, last);
    }

    /// <summary>Sends an empty append at the follower's known match index, to check that it still follows.</summary>
    private async ValueTask<AppendOutcome> SendHeartbeatAsync(
        RaftPeer peer, Follower follower, Term term, LogIndex matched, Term matchedTerm, CancellationToken cancellationToken)
    {
        AppendOutcome outcome;
        try
        {
            outcome = await SendAppendAsync(peer, term, EntryRange.Empty, matched, matchedTerm, cancellationToken).ConfigureAwait(false);
        }
        catch (ReplicaUnavailableException)
        {
            follower.Probe();
            throw;
        }

        if (outcome.Result == RaftAppendResult.Rejected || outcome.Term > term)
            follower.Probe();
        return outcome;
    }

    /// <param name="peer">The follower that answered.</param>
    /// <param name="term">The term of the append.</param>
    /// <param name="sentAt">The stopwatch time at which the append was sent.</param>
    /// <param name="matched">The follower's new match index, or 0 if its answer does not show one.</param>
    /// <param name="hasRoom">Whether the follower's disk has space (R34).</param>
    private void OnAnswered(RaftPeer peer, Term term, long sentAt, LogIndex matched, bool hasRoom)
    {
        if (group.Leader.In(term) is not { } leadership)
            return;
        Follower follower = leadership.Of(peer.Ordinal);
        follower.SetRoom(hasRoom);
        follower.OnAnswered(sentAt);
        if (matched.Value <= 0)
            return;
        long now = Stopwatch.GetTimestamp();
        follower.OnAcknowledged(matched, now);
        group.Leader.Commit(leadership);
        bool isNearlyLevel = _log.LastIndex.Value - matched.Value <= EntryRange.CountMax;
        bool isMember = group.Members.View.FindRemote(peer.Member.Replica) == peer;
        if (!follower.IsReplicating && isMember && isNearlyLevel && follower.TryReplicate(now))
            group.Node.Shipping.Add(group.Sender);
    }

    private PeerBuffer WriteAppend(RaftPeer peer, Term term, in RaftAppendHead head, EntryRange entries)
    {
        try
        {
            using ReplicaLogLease? lease = entries.Read();
            return RaftMessage.Append(peer.Header(RaftMessageKind.Append, term), head, lease is null ? default : lease.Entries.Span);
        }
        catch (ArgumentOutOfRangeException error)
        {
            throw new ReplicaUnavailableException($"The entries that {peer} needs were compacted before they could be sent.", error);
        }
    }

    /// <summary>
    /// The time limit of an append: the minimum election timeout, so that a hung majority is noticed, or longer for a message too large to
    /// send in that time.
    /// </summary>
    private TimeSpan TimeLimit(int bytes)
    {
        const long SlowBytesPerSecond = 4 * 1024 * 1024;
        TimeSpan travel = TimeSpan.FromSeconds((double)bytes / SlowBytesPerSecond), patience = group.Node.ElectionTimeoutMin;
        return travel > patience ? travel : patience;
    }
}

/// <summary>A follower's response to an append.</summary>
/// <param name="Term">The follower's term.</param>
/// <param name="Result">Whether the follower accepted the entries.</param>
/// <param name="Last">The last accepted entry or, after a rejection, the index at which to compare the logs next.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct AppendOutcome(Term Term, RaftAppendResult Result, LogIndex Last);
