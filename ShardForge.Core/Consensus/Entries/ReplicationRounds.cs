using System.Buffers.Binary;
using System.Diagnostics;
using System.Runtime.InteropServices;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.OnDotNext;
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
/// <para>A follower that is behind the start of the node log is left to <see cref="ReplicaCatchUp"/>, and also gets only empty appends. A
/// round needs its answer whenever the other follower is late, so it must never queue behind a long transfer (R241).</para>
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
        Term? knownTerm = matched == default ? null : _log.TermAt(matched);
        bool isCompacted = knownTerm is null && (matched != default || entries.IsGone);
        if (follower is not null && (isCompacted || follower.State == FollowerState.CatchingUp))
            return SendBesideCatchUpAsync(peer, leadership!, follower, cancellationToken);
        if (follower is null || knownTerm is not { } matchedTerm)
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

    /// <summary>Sends an append of <see cref="ReplicaCatchUp"/>, which may take long and yields to all other traffic.</summary>
    public ValueTask<AppendOutcome> SendOutsideRoundAsync(
        RaftPeer peer, RaftLeadership leadership, EntryBatch batch, CancellationToken cancellationToken)
    {
        // A leadership ends before any entry of another leader is appended, so if it is not over, the entries are ours.
        leadership.Token.ThrowIfCancellationRequested();
        return SendAppendAsync(peer, leadership.Term, batch, isInRound: false, cancellationToken);
    }

    /// <summary>Starts the follower's catch-up if none runs, and checks with an empty append that it still follows.</summary>
    private ValueTask<AppendOutcome> SendBesideCatchUpAsync(
        RaftPeer peer, RaftLeadership leadership, Follower follower, CancellationToken cancellationToken)
    {
        if (follower.State != FollowerState.CatchingUp)
            group.CatchUp.Start(leadership, peer);
        LogIndex last = _log.LastIndex;
        return _log.TermAt(last) is { } lastTerm
            ? SendAppendAsync(peer, leadership.Term, EntryRange.Empty, last, lastTerm, cancellationToken)
            : ValueTask.FromException<AppendOutcome>(new ReplicaUnavailableException($"The log for {peer} has just changed."));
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

    /// <summary>Sends a range of entries in a round.</summary>
    private async ValueTask<AppendOutcome> SendAppendAsync(
        RaftPeer peer, Term term, EntryRange entries, LogIndex previous, Term previousTerm, CancellationToken cancellationToken)
    {
        using ReplicaLogLease? lease = Read(peer, entries);
        AppendOutcome outcome = await SendAppendAsync(
            peer, term, new(previous, previousTerm, lease?.Entries ?? default), isInRound: true, cancellationToken).ConfigureAwait(false);

        // A follower with an apply backlog accepts less. One that rejects says where to compare the logs next, and is asked again at once
        // only if that is a step back, to avoid spinning.
        bool hasMore = outcome.Result == RaftAppendResult.Rejected
            ? outcome.Term <= term && outcome.Last < previous
            : entries.IsCapped && outcome.Last.Value >= previous.Value + entries.Count;
        if (hasMore && group.Leader.In(term)?.Of(peer.Ordinal).State != FollowerState.CatchingUp)
            group.Election.RequestRound();
        return outcome;
    }

    /// <summary>Sends entries, and updates the follower's progress from the response.</summary>
    private async ValueTask<AppendOutcome> SendAppendAsync(
        RaftPeer peer, Term term, EntryBatch batch, bool isInRound, CancellationToken cancellationToken)
    {
        LogIndex previous = batch.Previous, end = new(previous.Value + batch.Entries.Length);
        RaftAppendHead head = new()
        {
            Previous = previous,
            PreviousTerm = batch.PreviousTerm,
            Commit = group.Sender.CommitToSend(end),
            KeptFrom = group.Retention.KnownHeldByAll,
        };
        PeerBuffer message = RaftMessage.Append(peer.Header(RaftMessageKind.Append, term), head, batch.Entries.Span);
        if (cancellationToken.IsCancellationRequested)
        {
            // The token is cancelled before any entry of another leader is appended, so the message may hold that leader's entries under
            // our term.
            message.Dispose();
            cancellationToken.ThrowIfCancellationRequested();
        }

        long sentAt = group.Node.LeaseClock.GetTimestamp();
        int bytes = message.Length;
        TimeSpan limit = isInRound ? TimeLimit(bytes) : TimeLimit(bytes) + (group.Node.ElectionTimeoutMax * 10);
        using PeerBuffer reply = await peer.RequestAsync(message, bulk: !isInRound, limit, cancellationToken).ConfigureAwait(false);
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

        if (isAccepted && last >= end && end > previous)
            group.Leader.In(term)?.Of(peer.Ordinal).AddSentBytes(bytes);

        // Report every accepting follower as up to date: DotNext's rounds only confirm leadership and do not decide commits.
        return new(answer.Term, isAccepted ? RaftAppendResult.ReplicatedWithLeaderTerm : result, last);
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
    /// <param name="sentAt">The time on the lease clock at which the append was sent.</param>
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

    private static ReplicaLogLease? Read(RaftPeer peer, EntryRange entries)
    {
        try
        {
            return entries.Read();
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
        return (travel > patience ? travel : patience) + group.Options.Faults.Patience;
    }
}

/// <summary>A follower's response to an append.</summary>
/// <param name="Term">The follower's term.</param>
/// <param name="Result">Whether the follower accepted the entries.</param>
/// <param name="Last">The last accepted entry or, after a rejection, the index at which to compare the logs next.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct AppendOutcome(Term Term, RaftAppendResult Result, LogIndex Last);
