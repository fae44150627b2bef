using System.Diagnostics;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Leaders;

/// <summary>Batches evaluated commands into Raft log entries, and reports each command's outcome (its fate).</summary>
/// <remarks>
/// <code>
/// leader.ToPropose → a round: the commands that fit into one entry → EntryEncoder → IRaftGroup → tracked by index until applied
/// </code>
/// <para>Only one thread proposes for a leader at a time, so entries are appended in the order in which their rounds were taken (R09, R13).
/// A command counts against the proposal memory limit from its registration until it ends. It ends exactly once: as applied, as certainly
/// not written, or as unknown.</para>
/// <para>All state is guarded by the replica's gate. The Raft group is called outside it.</para>
/// </remarks>
internal sealed class Proposals(ReplicaCore core, ChangeBuffer changes) : ReplicaPart(core)
{
    /// <summary>The bytes that a command is charged in addition to its keys and values.</summary>
    public const int CommandOverheadBytes = 64;

    private const int LoneWritesMax = 1;

    // With at most this many writes in progress, a separate entry costs less than waiting for a shared one.
    private const int FewWritesMax = 4;

    // With this many bytes of unapplied commands, entries are pipelined instead of waiting for the one in flight.
    private const long PipelinedBytes = 256 * 1024;

    // An entry of this size waits while the node log is behind.
    private const int LargeEntryBytes = 64 * 1024;

    private static readonly TimeSpan s_logPause = TimeSpan.FromMilliseconds(1);

    // How long the writes of a deposed leader wait for the apply loop to reveal their outcome. It never does if the new leader is out of
    // reach, so their senders then ask that leader (R22).
    private static readonly TimeSpan s_deposedWait = TimeSpan.FromSeconds(1);

    // Appended entries whose outcome is not known yet, by index. They outlive the leadership.
    private readonly Dictionary<LogIndex, ProposedEntry> _proposed = [];

    // The terms of entries applied while a thread was proposing, since an entry can be applied before its index is recorded in _proposed.
    private readonly Dictionary<LogIndex, Term> _appliedMeanwhile = [];
    private int _proposingCount;
    private long _chargedBytes;

    /// <summary>
    /// An appended entry: either a <paramref name="Round"/> from the queue, or the <paramref name="Joint"/> write of a one-phase commit.
    /// </summary>
    private readonly record struct ProposedEntry(Term Term, LeaderState Leader, List<PendingCommand>? Round, RegisteredWrite? Joint = null);

    /// <summary>The memory that pending commands have reserved. Any thread may read it.</summary>
    public long ChargedBytes => Volatile.Read(ref _chargedBytes);

    /// <summary>
    /// Reserves proposal memory for a command. A command above the limit is admitted when no other is pending, or it could never run.
    /// </summary>
    /// <param name="bytes">The command's size.</param>
    /// <param name="chargedBytes">The memory that other commands have reserved.</param>
    public bool TryChargeLocked(long bytes, out long chargedBytes)
    {
        chargedBytes = _chargedBytes;
        if (_chargedBytes > 0 && _chargedBytes + bytes > Options.Limits.ProposalBytesMax)
            return false;
        _chargedBytes += bytes;
        return true;
    }

    /// <summary>Returns the reservation of a command that will not be proposed.</summary>
    public void ReleaseLocked(long bytes) => _chargedBytes -= bytes;

    /// <summary>Queues an internal command, bypassing the memory limit. The caller must call <see cref="Propose"/> afterwards.</summary>
    public void EnqueueLocked(PendingCommand command)
    {
        _chargedBytes += command.ChargedBytes;
        command.Leader.ToPropose.Enqueue(command);
    }

    /// <summary>
    /// Proposes the queued commands, while the limit on entries in flight allows. If another thread is already proposing, this returns at
    /// once and that thread takes them.
    /// </summary>
    public void Propose(LeaderState leader)
    {
        lock (Core.Gate)
        {
            if (leader.IsProposing)
                return;
            leader.IsProposing = true;
            _proposingCount++;
        }

        if (Core.Group!.ProposalDelay is { Ticks: > 0 } delay)
        {
            _ = ProposeAfterAsync(leader, delay);          // ends soon, and never fails
            return;
        }

        // A single write is proposed at once. Under load, more writes are waiting in the thread pool's queue, so proposing after them lets
        // one entry carry them all.
        if (leader.RegisteredCount > LoneWritesMax && !Options.RunContinuationsInline)
            ProposeLater(leader);
        else
            ProposeAll(leader);
    }

    private void ProposeLater(LeaderState leader) => FullHeap.Retry((Proposals: this, leader), static given =>
    {
        (Proposals proposals, LeaderState leader) = given;
        EventLoop.Queue(() => proposals.ProposeAll(leader));
    });

    private async Task ProposeAfterAsync(LeaderState leader, TimeSpan delay)
    {
        await Task.Delay(delay, Core.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        ProposeAll(leader);
    }

    // The log cannot give back an entry that it has accepted. So what it has yet to write must fit into the reserve, in case the disk fills
    // at this moment (R34).
    private async Task AppendLaterAsync(LeaderState leader, List<PendingCommand> round, ReadOnlyMemory<byte> entry)
    {
        do
            await Task.Delay(s_logPause, Core.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        while (Options.Disk!.IsLogBehind && !leader.IsLost && !Core.Stopping.IsCancellationRequested);
        ProposeAll(leader, (round, entry));
    }

    private void Append(LeaderState leader, List<PendingCommand> round, ReadOnlyMemory<byte>? entry)
    {
        LogIndex index = default;
        bool appended = entry is { } encoded && Core.Group!.TryPropose(leader.Term, encoded, out index);
        bool leads = appended || (Core.Group!.Status is { IsLeader: true } status && status.Term == leader.Term);
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            if (appended)
                NoteProposedLocked(new ProposedEntry(leader.Term, leader, round), index, released);
            else
                RefuseLocked(leader, round, leads, released);
        }

        released.Wake();
    }

    private void ProposeAll(LeaderState leader, (List<PendingCommand> Round, ReadOnlyMemory<byte> Entry)? waited = null)
    {
        try
        {
            if (waited is var (earlier, its))
                Append(leader, earlier, its);
            while (TryTakeRound(
                leader, out List<PendingCommand> round, out List<DeferredStep>? lingering, out Timestamp closed, out Epoch epoch))
            {
                if (lingering is not null)
                {
                    foreach (DeferredStep step in lingering)
                        step.GoOn();
                    continue;
                }

                ReadOnlyMemory<byte>? entry = TryEncodeRound(round, closed, epoch);
                if (entry is { Length: >= LargeEntryBytes } large && Options.Disk is { IsLogBehind: true })
                {
                    lock (Core.Gate)
                        _proposingCount++;
                    _ = AppendLaterAsync(leader, round, large);          // ends soon, and never fails
                    return;
                }

                Append(leader, round, entry);
            }
        }
        catch (Exception error)
        {
            // Whether the entry was appended is unknown, and a retry could append it twice, so the replica stops.
            Stop(error);
        }
        finally
        {
            lock (Core.Gate)
                EndProposingLocked();
        }
    }

    private void EndProposingLocked()
    {
        if (--_proposingCount == 0)
            _appliedMeanwhile.Clear();
    }

    /// <summary>
    /// Announces that a one-phase commit is appending an entry outside the queue (R57). Call <see cref="EndJoint"/> afterwards.
    /// </summary>
    public void BeginJointLocked(LeaderState leader)
    {
        leader.JointAppendCount++;
        _proposingCount++;
    }

    /// <param name="write">The write in the entry.</param>
    /// <param name="index">The entry's index, or null if it was not appended and the caller still owns the write.</param>
    public void EndJoint(RegisteredWrite write, LogIndex? index)
    {
        LeaderState leader = write.Leader;
        ReleasedWaiters released = new();
        bool splitWaits;
        lock (Core.Gate)
        {
            if (index is { } appended)
            {
                leader.Validating.Remove(write);
                NoteProposedLocked(new ProposedEntry(leader.Term, leader, Round: null, write), appended, released);
            }

            EndProposingLocked();
            splitWaits = --leader.JointAppendCount == 0 && Core.SplitLocked is not null;
        }

        released.Wake();
        if (splitWaits)
            Propose(leader);
    }

#if RULE_SWITCHES
    private readonly List<PendingCommand> _evaluatedInOldTerm = [];

    /// <summary>Reproduces, for a test, the anomaly that R11 prevents: commands evaluated in one term are appended in another.</summary>
    public void TakeOverEvaluatedLocked(LeaderState leader)
    {
        foreach (PendingCommand command in _evaluatedInOldTerm)
            leader.ToPropose.Enqueue(command);
        _evaluatedInOldTerm.Clear();
    }
#endif

    /// <summary>Completes the proposal at an applied index: as applied if the terms match, and otherwise as not written.</summary>
    public void NoteAppliedLocked(LogIndex index, Term term, ReleasedWaiters released)
    {
        if (_proposingCount > 0)
            _appliedMeanwhile[index] = term;
        if (_proposed.Remove(index, out ProposedEntry proposed))
            EndLocked(proposed, proposed.Term == term ? CommandOutcome.Applied : CommandOutcome.NotWritten, released);
    }

    /// <summary>
    /// Completes the proposals that an installed snapshot covers as unknown, because a snapshot does not keep the terms of its entries.
    /// </summary>
    public void Forget(LogIndex covered) => Forget((index, _) => index <= covered);

    private void Forget(Func<LogIndex, ProposedEntry, bool> isUnknown)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            foreach (LogIndex index in _proposed.Keys.Where(index => isUnknown(index, _proposed[index])).ToArray())
            {
                if (_proposed.Remove(index, out ProposedEntry proposed))
                    EndLocked(proposed, CommandOutcome.Unknown, released);
            }
        }

        released.Wake();
    }

    /// <summary>
    /// Ends a leadership: waiters move on to the next leader, and commands that are not in an entry yet fail as not written (R09, R11).
    /// </summary>
    public void LoseLocked(LeaderState leader, ReleasedWaiters released)
    {
        leader.LoseLocked(released);
        RefuseQueuedLocked(leader, released);
        Core.EndLeadershipLocked(leader);
        if (Core.Fault is null && leader.EntriesInFlight > 0)
            _ = ForgetLaterAsync(leader);          // ends with the replica, and never fails
    }

    private async Task ForgetLaterAsync(LeaderState deposed)
    {
        await Task.Delay(s_deposedWait, Options.TimeProvider, Core.Stopping)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ForceYielding);
        Forget((_, entry) => entry.Leader == deposed && entry.Round is not (null or [SplitCommand]));
    }

    /// <summary>
    /// Stops the replica because of a fault or a shutdown. The outcome of entries in flight stays unknown. The replica's host then closes
    /// its Raft group, so that another replica can lead, and reopens it if that may help.
    /// </summary>
    public void Stop(Exception fault)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            if (Core.Fault is not null)
                return;
            Core.FailLocked(fault);
            if (Core.Leader is { } leader)
                LoseLocked(leader, released);
            foreach (ProposedEntry proposed in _proposed.Values)
                EndLocked(proposed, CommandOutcome.Stopped, released);
            _proposed.Clear();
        }

        if (fault is not ObjectDisposedException)
            ReplicaLogMessages.Fault(Core.Logger, Shard, Options.NodeId, fault);
        released.Wake();
        changes.WakeAll();
        if (fault is not ObjectDisposedException)
            Options.Stopped?.Invoke();
    }

    private bool TryTakeRound(
        LeaderState leader, out List<PendingCommand> round, out List<DeferredStep>? lingering, out Timestamp closed, out Epoch epoch)
    {
        // Choose the timestamp first and check the lease afterwards. A leader without a lease closes nothing (R13).
        Timestamp closing = Behind(Timestamps.LastKnown, Options.ClosedLag);
        bool mayClose = Core.Group!.HasLease(leader.Term);
        round = [];
        lingering = null;
        closed = default;
        lock (Core.Gate)
        {
            // The whole round was evaluated under this epoch, because an epoch change fails all queued commands (R11).
            epoch = Core.Shape.Epoch;
            if (!leader.IsLost && MayProposeLocked(leader) && leader.TakeLingeringLocked() is { } taken)
            {
                lingering = taken;
                return true;
            }

            if (leader.IsLost || leader.ToPropose.Count == 0 || !MayProposeLocked(leader))
            {
                leader.IsProposing = false;
                return false;
            }

            if (mayClose)
                CloseLocked(leader, closing);
            closed = leader.Closed;
            long bytes = 0;
            PendingCommand command;
            do
            {
                command = leader.ToPropose.Dequeue();
                bytes += command.ChargedBytes;
                round.Add(command);
            }
            while (command is not SplitCommand && leader.ToPropose.TryPeek(out PendingCommand? next) && next is not SplitCommand
                && bytes + next.ChargedBytes <= Options.EntryBytesTarget);
            leader.NoteProposingLocked(Stopwatch.GetTimestamp());
            return true;
        }
    }

    // Commands that arrive while an entry is in flight normally share the next entry, which is far cheaper on three nodes and faster under
    // load. Entries are pipelined instead if few writes are active, much data is pending, or replication is slow.
    private bool MayProposeLocked(LeaderState leader)
    {
        // Writes evaluated under the whole range must be appended before the split (R11).
        if (leader.JointAppendCount > 0 && Core.SplitLocked is not null)
            return false;
        if (leader.EntriesInFlight == 0 || leader.EntriesInFlight >= Options.EntriesInFlightMax)
            return leader.EntriesInFlight == 0;
        return leader.RegisteredCount <= FewWritesMax || _chargedBytes >= PipelinedBytes
            || Stopwatch.GetElapsedTime(leader.ProposedAt) >= Options.ShareWait;
    }

    // Closing a timestamp counts as a read of the whole shard, and must stay below every fixed write that is not in an earlier entry.
    private void CloseLocked(LeaderState leader, Timestamp closing)
    {
        if (Rules.R13BelowRegistered)
        {
            Timestamp lowest = leader.LowestUnproposedLocked();
            if (closing >= lowest)
                closing = lowest.Previous;
        }

        if (closing <= leader.Closed)
            return;
        leader.Closed = closing;
        if (Rules.R13RaisesHighestRead)
            leader.HighestRead = Timestamp.Later(leader.HighestRead, closing);
    }

    private void NoteProposedLocked(ProposedEntry entry, LogIndex index, ReleasedWaiters released)
    {
        // An earlier term's entry at this index must have been truncated, or this one could not be there.
        if (_proposed.Remove(index, out ProposedEntry earlier))
            EndLocked(earlier, CommandOutcome.NotWritten, released);
        if (Core.Fault is not null)
            EndLocked(entry, CommandOutcome.Stopped, released);
        else if (index > Core.Applied.Index)
            _proposed.Add(index, entry);
        else if (_appliedMeanwhile.TryGetValue(index, out Term term))
            EndLocked(entry, term == entry.Term ? CommandOutcome.Applied : CommandOutcome.NotWritten, released);
        else
            EndLocked(entry, CommandOutcome.Unknown, released);
    }

    // Fails a round that was not appended (R11). If this replica still leads, the log was full (R34) or a leadership transfer that may yet
    // fail has begun, and only this round is lost. Otherwise the leadership ends too.
    private void RefuseLocked(LeaderState leader, List<PendingCommand> round, bool leads, ReleasedWaiters released)
    {
#if RULE_SWITCHES
        if (!Rules.R11SameTerm)
        {
            _evaluatedInOldTerm.AddRange(round);
            round.Clear();
        }
#endif
        EndLocked(new ProposedEntry(leader.Term, leader, round), CommandOutcome.NotWritten, released);
        if (!leads)
            LoseLocked(leader, released);
    }

    /// <summary>Fails all commands that are not in an entry yet as not written.</summary>
    public void RefuseQueuedLocked(LeaderState leader, ReleasedWaiters released)
    {
#if RULE_SWITCHES
        if (leader.IsLost && !Rules.R11SameTerm)
        {
            _evaluatedInOldTerm.AddRange(leader.ToPropose);
            leader.ToPropose.Clear();
        }
#endif
        while (leader.ToPropose.TryDequeue(out PendingCommand? command))
            EndLocked(command, CommandOutcome.NotWritten, released);
    }

    private void EndLocked(ProposedEntry entry, CommandOutcome fate, ReleasedWaiters released)
    {
        if (entry.Round is null)
        {
            EndLocked(entry.Joint!, fate, released);
            return;
        }

        entry.Leader.EntriesInFlight--;
        foreach (PendingCommand command in entry.Round)
            EndLocked(command, fate, released);
    }

    // A write's registration and latches last until its outcome is known, which is here (R09).
    private void EndLocked(PendingCommand command, CommandOutcome fate, ReleasedWaiters released)
    {
        _chargedBytes -= command.ChargedBytes;
        if (command is RegisteredWrite write)
        {
            write.Leader.RemoveLocked(write, released);
            if (write.Request.Step == WriteStep.Decide)
                write.Leader.ForgetHeardLocked(write.Request.Id);
        }
        else if (command is SplitCommand split)
        {
            Core.EndSplitLocked(split, fate);
        }

        released.Add(command, fate);
    }

    // Returns null if there is not enough memory for the entry. Nothing was written then, and only this round fails.
    private ReadOnlyMemory<byte>? TryEncodeRound(List<PendingCommand> round, Timestamp closed, Epoch epoch)
    {
        try
        {
            return EntryEncoder.Encode(CollectionsMarshal.AsSpan(round), closed, epoch);
        }
        catch (OutOfMemoryException error)
        {
            ReplicaLogMessages.NoMemory(Core.Logger, Shard, Options.NodeId, error);
            return null;
        }
    }

    private static Timestamp Behind(Timestamp timestamp, TimeSpan lag)
    {
        ulong back = (ulong)lag.TotalMilliseconds << Timestamp.CounterBits;
        return timestamp.Value > back ? new(timestamp.Value - back) : default;
    }
}
