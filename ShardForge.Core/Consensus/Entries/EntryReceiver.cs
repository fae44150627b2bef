using System.Buffers;
using System.Diagnostics;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Entries;

/// <summary>The follower's side of log replication: appends the leader's entries, and acknowledges them once they are durable.</summary>
/// <remarks><code>
/// pipelined entries   append ─► (fsync) ─► OnDurable ─► acknowledgement: "durable up to ..."
/// replication round   DotNext's lock ─► append ─► (fsync) ─► response
/// heartbeat           DotNext resets its timer ─► lease promise ─► response
/// </code>
/// <see cref="EntrySender"/> explains why pipelining without DotNext's lock is safe.
/// </remarks>
internal sealed class EntryReceiver(RaftGroup group)
{
    /// <summary>
    /// The delay before answering a round whose entries were dropped because of the apply backlog. The leader then resends them.
    /// </summary>
    private static readonly TimeSpan s_backlogPause = TimeSpan.FromMilliseconds(20);

    private readonly IReplicaLog _log = group.Log.Stored;
    private readonly Lock _gate = new();

    /// <summary>The last pipelined entry received, its sender, and the index acknowledged so far. Guarded by the lock.</summary>
    private (Term Term, ReplicaId Leader, string NodeId, long Last, long Answered) _owed;

    private long _toldCommit;               // the leader's commit index, adopted as entries become durable; under the lock
    private (LogIndex Index, Term Term) _reported;      // a committed entry that may not have arrived yet; under the lock
    private long _timerRefreshedAt;

    /// <summary>Handles the AppendEntries request of a replication round.</summary>
    public async ValueTask<PeerBuffer> OnAppendAsync(RaftHeader header, ReadOnlyMemory<byte> body)
    {
        RaftAppendHead head = RaftMessage.ReadAppend(body, out ReplicaLogEntry[] entries, out int count, out _);
        try
        {
            // The leader sent this before it transferred leadership. This replica may already be voting or campaigning.
            if (group.Candidacy.WasTransferred(header.Term))
                return Answer(_log.Term, RaftAppendResult.Rejected, group.Log.Committed);
            if (header.Term >= _log.Term)
                group.Candidacy.EndCampaign();
            if (HasDiverged(header.Term, head, entries.AsSpan(0, count)))
            {
                group.Stop(new LogsDivergedException());
                return Answer(_log.Term, RaftAppendResult.Rejected, default);
            }

            if (count > 0 && group.Backlog.IsOverLimit())
            {
                // Treat the request as a heartbeat: keep following the leader, but drop its entries for now.
                await Task.Delay(s_backlogPause, group.Stopping).ConfigureAwait(false);
                count = 0;
            }

            // A broken link must not cancel this. A configuration entry takes effect once it is appended (R39), even if its sender is gone.
            // Without the membership switch this replica might never ask for votes, and nobody would resend the entry.
            AppendOutcome outcome = await group.Election.OnAppendAsync(
                header.Sender, header.Term, entries.AsMemory(0, count), head.Previous, head.PreviousTerm,
                    group.Stopping).ConfigureAwait(false);
            bool isAccepted = outcome.Term <= header.Term;
            LogIndex durable = default;
            if (isAccepted && count > 0)
                await group.Members.SwitchAsync(group.Stopping).ConfigureAwait(false);
            if (isAccepted)
            {
                group.Candidacy.Promise(header.Term);
                durable = _log.DurableIndex;
                Term now = _log.Term;
                if (now > header.Term)
                    return Answer(now, RaftAppendResult.Rejected, group.Log.Committed);
                group.Retention.SetHeldByAll(head);
                group.Feed.OnLeaderHeard(header.Sender, header.Term);
                if (outcome.Result != RaftAppendResult.Rejected)
                    OnLeaderCommit(head, count);
            }

            if (outcome.Result == RaftAppendResult.Rejected)
                return Answer(outcome.Term, outcome.Result, NextProbe(head.Previous));

            // Entries after those of this request were not compared with the leader's log.
            LogIndex end = new(head.Previous.Value + count), last = outcome.Last < end ? outcome.Last : end;
            // An empty round may refer to a pipelined entry that is not durable yet. Accept the leader, but report only the durable index,
            // so that the entry does not count towards a commit.
            return isAccepted && last > durable
                ? Answer(outcome.Term, RaftAppendResult.Replicated, durable)
                : Answer(outcome.Term, outcome.Result, last);
        }
        finally
        {
            if (entries.Length > 0)
                ArrayPool<ReplicaLogEntry>.Shared.Return(entries, clearArray: true);
        }
    }

    /// <summary>Appends pipelined entries from the leader. <paramref name="bytes"/> is their total encoded size.</summary>
    public void OnPipelinedEntries(
        in RaftHeader header, string nodeId, in RaftAppendHead head, ReadOnlyMemory<ReplicaLogEntry> entries, int bytes)
    {
        if (!TryTake(header, head, entries))
        {
            SendAck(header, nodeId, default);
            return;
        }

        long last = head.Previous.Value + entries.Length;
        lock (_gate)
        {
            if (!entries.IsEmpty)
            {
                bool isSame = _owed.Term == header.Term && _owed.Leader == header.Sender;
                // If the leader resends entries, it did not get their acknowledgement, so acknowledge them again.
                long answered = isSame ? Math.Min(_owed.Answered, head.Previous.Value) : head.Previous.Value;
                _owed = (header.Term, header.Sender, nodeId, isSame ? Math.Max(_owed.Last, last) : last, answered);
            }
        }

        group.Retention.SetHeldByAll(head);
        group.Backlog.OnReceived(bytes);
        group.Applying.OnPipelined(bytes);
        OnLeaderCommit(head, entries.Length);
        RefreshElectionTimer(header);
    }

    /// <summary>
    /// Handles a heartbeat. The response is sent only after DotNext has seen it and so refuses votes for an election timeout (R04).
    /// </summary>
    /// <param name="header">The leader's message header.</param>
    /// <param name="nodeId">The leader's node.</param>
    /// <param name="sentAt">The leader's send time, which the response echoes.</param>
    /// <param name="commit">A committed index that the leader knows, in its term, to be durable on this replica.</param>
    public void OnHeartbeat(in RaftHeader header, string nodeId, long sentAt, LogIndex commit)
    {
        if (!IsFromLeader(header))
            return;
        if (commit > group.Log.Committed && commit <= _log.DurableIndex)
            group.Log.Commit(commit);
        Volatile.Write(ref _timerRefreshedAt, Stopwatch.GetTimestamp());
        _ = HearAsync(header, nodeId, sentAt);                  // ends soon, and never fails
    }

    /// <summary>
    /// Reacts to a new durable index: a leader tries to commit, and a follower acknowledges. Runs on the log thread, or on the thread that
    /// received entries.
    /// </summary>
    public void OnDurable()
    {
        if (group.Leader.Current is { } leadership)
        {
            group.Leader.Commit(leadership);
            return;
        }

        RaftHeader header;
        string nodeId;
        long last, commit;
        lock (_gate)
        {
            // Read the durable index under the lock, when the received entries are already in the log. Read earlier, it could refer to
            // entries that were since truncated and replaced by these.
            long durable = _log.DurableIndex.Value;
            Term term = _log.Term;
            if (_reported.Index.Value > _toldCommit && _log.TermAt(_reported.Index) == _reported.Term)
                _toldCommit = _reported.Index.Value;
            commit = Math.Min(_toldCommit, durable);
            last = _owed.Term == term ? Math.Min(_owed.Last, durable) : 0;
            if (last <= _owed.Answered || group.Backlog.IsWithholding)
                last = 0;
            else
                _owed.Answered = last;
            nodeId = _owed.NodeId;
            header = new RaftHeader
            {
                Kind = RaftMessageKind.Shipment,
                Shard = group.Shard,
                Sender = _owed.Leader,
                Target = group.LocalReplica,
                Term = term,
            };
        }

        if (commit > group.Log.Committed.Value)
            group.Log.Commit(new LogIndex(commit));
        if (last > 0)
            SendAck(header, nodeId, new LogIndex(last));
    }

    /// <summary>
    /// Records an entry that a read barrier has reported as committed. If this log has an entry of that term at that index, the logs match
    /// up to there (Raft's log matching property), so all of it is committed.
    /// </summary>
    public void OnCommittedElsewhere(LogIndex index, Term term)
    {
        lock (_gate)
        {
            if (index <= _reported.Index)
                return;
            _reported = (index, term);
        }

        OnDurable();
    }

    /// <summary>Whether a leader has another entry at an index that is committed here, against Raft's leader completeness.</summary>
    private bool HasDiverged(Term term, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        // The commit index is read before the term, because a deposed leader may lack what a later one has committed.
        LogIndex committed = group.Log.Committed, last = new(Math.Min(head.Previous.Value + entries.Length, committed.Value));
        if (term < _log.Term || last < head.Previous || last == default)
            return false;
        Term leaders = last == head.Previous ? head.PreviousTerm : entries[(int)(last.Value - head.Previous.Value) - 1].Term;

        // Terms only rise along a log, which bounds the term of an entry that was compacted.
        return leaders.Value > 0 && (_log.TermAt(last) is { } own ? own != leaders : _log.TermAt(committed) is { } top && leaders > top);
    }

    /// <summary>Returns the index at which the leader should compare the logs next, after they did not match at an index.</summary>
    /// <remarks>
    /// The commit index would always match, but after a crash it is only what the state machine had flushed. The leader would then resend
    /// all entries since, or the whole shard if it has compacted them. So it tries this log's end first, and then doubles the distance.
    /// </remarks>
    private LogIndex NextProbe(LogIndex rejected)
    {
        long last = _log.LastIndex.Value;
        long next = rejected.Value > last ? last : rejected.Value - Math.Max(1, last - rejected.Value);
        return new(Math.Max(next, Math.Min(group.Log.Committed.Value, last)));
    }

    /// <summary>
    /// Records the leader's commit index, capped at the message's last entry, up to which the two logs are known to match.
    /// </summary>
    private void OnLeaderCommit(in RaftAppendHead head, int count)
    {
        lock (_gate)
            _toldCommit = Math.Max(_toldCommit, Math.Min(head.Commit.Value, head.Previous.Value + count));
        OnDurable();
    }

    private bool TryTake(in RaftHeader header, in RaftAppendHead head, ReadOnlyMemory<ReplicaLogEntry> entries)
    {
        // Configuration entries travel only in rounds, because a follower must switch to a configuration before it acknowledges it (R39).
        if (!IsFromLeader(header) || EntrySender.UpToConfiguration(entries).Length < entries.Length)
            return false;
        try
        {
            return _log.TryAppendNext(header.Term, head.Previous, head.PreviousTerm, entries.Span);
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

    /// <summary>Treats entries as a heartbeat, so that late heartbeats under load do not start an election.</summary>
    /// <remarks>It does nothing while heartbeats are on time, because each call of DotNext wakes a thread of the pool.</remarks>
    private void RefreshElectionTimer(in RaftHeader header)
    {
        long now = Stopwatch.GetTimestamp(), before = Volatile.Read(ref _timerRefreshedAt);
        if (now - before >= Ticks.Of(group.Node.ElectionTimeoutMin * (group.Options.HeartbeatFraction + 0.125))
            && Interlocked.CompareExchange(ref _timerRefreshedAt, now, before) == before)
            _ = HearAsync(header, nodeId: null, 0);             // ends soon, and never fails
    }

    private async Task HearAsync(RaftHeader header, string? nodeId, long sentAt)
    {
        try
        {
            Term term = await group.Election.OnHeartbeatAsync(header.Sender, header.Term, group.Stopping).ConfigureAwait(false);
            // The leader transferred its leadership meanwhile, so this heartbeat must not block votes.
            if (group.Candidacy.WasTransferred(header.Term))
                group.Candidacy.ForgetLeader(header.Term);
            else if (nodeId is not null && term <= header.Term)
                AnswerBeat(header, nodeId, sentAt);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or IOException or UnreachableException)
        {
            // The replica is closing or has stopped, which is handled elsewhere.
        }
    }

    private void AnswerBeat(in RaftHeader header, string nodeId, long sentAt)
    {
        // Record the promise first, then check for a newer term (see Candidacy).
        group.Candidacy.Promise(header.Term);
        // Report only entries that are not acknowledged yet. If an acknowledgement was lost, the leader then sees a stall and probes.
        long taken;
        lock (_gate)
            taken = _owed.Term == header.Term && _owed.Leader == header.Sender && _owed.Last > _owed.Answered ? _owed.Last : 0;
        if (_log.Term <= header.Term)
        {
            RaftHeader answer = header with { Sender = group.LocalReplica, Target = header.Sender };
            group.Node.Shipping.AddHeartbeat(new HeartbeatItem(nodeId, ShipmentTag.HeartbeatAck, answer, sentAt, new LogIndex(taken)));
        }
    }

    private bool IsFromLeader(in RaftHeader header) =>
        !group.IsStopped && !group.Candidacy.WasTransferred(header.Term) && group.Feed.IsLeader(header.Sender, header.Term);

    private void SendAck(in RaftHeader asked, string nodeId, LogIndex last) =>
        group.Node.Shipping.AddAck(
            new AppendAck(nodeId, asked with { Sender = group.LocalReplica, Target = asked.Sender }, last, group.Options.HasRoom()));

    private PeerBuffer Answer(Term term, RaftAppendResult result, LogIndex last) =>
        RaftMessage.AppendAnswer(term, result, last, group.Options.HasRoom(), group.Options.DurableLogEnd);
}
