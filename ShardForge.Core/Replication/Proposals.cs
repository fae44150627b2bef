using System.Diagnostics;
using System.Runtime.InteropServices;
using ShardForge.Replication.Feed;

namespace ShardForge.Replication;

/// <summary>Brings evaluated commands into the Raft log, many in one entry, and tells each of them what became of it.</summary>
/// <remarks><code>
/// leader.ToPropose → a round, as much as fits into an entry → EntryEncoder → IRaftGroup → by index, until it is applied: the fate is known
/// </code>
/// One thread proposes for a leader at a time, so entries are appended in the order in which their rounds were taken (R09, R13). A command
/// is charged from its registration to its fate, and ends exactly once: applied, certainly not in the log, or unknown.
/// <para>Threads: everything here is guarded by the gate. The group is called outside of it.</para></remarks>
internal sealed class Proposals(ReplicaCore core, ChangeBuffer changes) : ReplicaPart(core)
{
    /// <summary>What a command is charged for beside its keys and values.</summary>
    public const int CommandOverheadBytes = 64;

    private const int LoneWritesMax = 1;

    // Under way in the shard, up to which an entry of their own costs less than what they would wait for a shared one.
    private const int FewWritesMax = 4;

    // Of all commands that are not applied.
    private const long PipelinedBytes = 256 * 1024;

    // Proposals whose place in the log is known and whose fate is not. They outlive the leadership: the feed still tells what became of
    // them.
    private readonly Dictionary<LogIndex, ProposedEntry> _proposed = [];

    // Terms of entries that were applied while somebody proposed: an entry can be applied before its index is noted here.
    private readonly Dictionary<LogIndex, Term> _appliedMeanwhile = [];
    private int _proposingCount;
    private long _chargedBytes;

    /// <summary>Has a <paramref name="Round"/> of the queue, or the one write of a <paramref name="Joint"/> append.</summary>
    private readonly record struct ProposedEntry(Term Term, LeaderState Leader, List<PendingCommand>? Round, RegisteredWrite? Joint = null);

    /// <summary>Makes room for a command. One that is larger than the queue goes when nothing else does: else it would never.</summary>
    /// <param name="bytes">What the command takes.</param>
    /// <param name="chargedBytes">What others have taken.</param>
    public bool TryChargeLocked(long bytes, out long chargedBytes)
    {
        chargedBytes = _chargedBytes;
        if (_chargedBytes > 0 && _chargedBytes + bytes > Options.Limits.ProposalBytesMax)
            return false;
        _chargedBytes += bytes;
        return true;
    }

    /// <summary>A command that was charged will not be proposed.</summary>
    public void ReleaseLocked(long bytes) => _chargedBytes -= bytes;

    /// <summary>Queues a command of the replica's own, which no limit refuses. <see cref="Propose"/> follows.</summary>
    public void EnqueueLocked(PendingCommand command)
    {
        _chargedBytes += command.ChargedBytes;
        command.Leader.ToPropose.Enqueue(command);
    }

    /// <summary>
    /// Puts what waits into entries, as long as there is something and a place in flight. One caller does it for all that come meanwhile,
    /// and nobody else until there is nothing more.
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

        // A lone write goes out at once. Where many are under way, those that are about to be evaluated are in the pool's queue: behind
        // them, one entry takes all.
        if (leader.RegisteredCount > LoneWritesMax && !Options.RunContinuationsInline)
        {
            ThreadPool.UnsafeQueueUserWorkItem(
                static state => state.Proposals.ProposeAll(state.Leader), (Proposals: this, Leader: leader), preferLocal: false);
        }
        else
        {
            ProposeAll(leader);
        }
    }

    private void ProposeAll(LeaderState leader)
    {
        try
        {
            while (TryTakeRound(
                leader, out List<PendingCommand> round, out List<LingeringStep>? lingering, out Timestamp closed, out Epoch epoch))
            {
                if (lingering is not null)
                {
                    foreach (LingeringStep step in lingering)
                        step.GoOn();
                    continue;
                }

                LogIndex index = default;
                bool appended = TryEncodeRound(round, closed, epoch, out ReadOnlyMemory<byte> entry)
                    && Core.Group!.TryPropose(leader.Term, entry, out index);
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
        }
        catch (Exception error)
        {
            // Whether the group has the entry is not known, and a second try could append it twice. Nobody proposes in this leadership any
            // more.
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

    /// <summary>An entry is about to be appended past the queue (R57). <see cref="EndJoint"/> follows.</summary>
    public void BeginJointLocked(LeaderState leader)
    {
        leader.JointAppendCount++;
        _proposingCount++;
    }

    /// <param name="write">What is in the entry.</param>
    /// <param name="index">Where it was appended; null: it was not, and the write is still its caller's.</param>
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

    /// <summary>The anomaly that R11 prevents, for the test that shows it: what was evaluated in one term is appended in another.</summary>
    public void TakeOverEvaluatedLocked(LeaderState leader)
    {
        foreach (PendingCommand command in _evaluatedInOldTerm)
            leader.ToPropose.Enqueue(command);
        _evaluatedInOldTerm.Clear();
    }
#endif

    /// <summary>An entry is applied: whatever was proposed at its index has its fate.</summary>
    public void NoteAppliedLocked(LogIndex index, Term term, ReleasedWaiters released)
    {
        if (_proposingCount > 0)
            _appliedMeanwhile[index] = term;
        if (_proposed.Remove(index, out ProposedEntry proposed))
            EndLocked(proposed, proposed.Term == term ? CommandFate.Applied : CommandFate.NotWritten, released);
    }

    /// <summary>
    /// A snapshot was installed. It covers these indexes, and the terms of its entries are gone: nobody can tell here what became of the
    /// proposals.
    /// </summary>
    public void Forget(LogIndex covered)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            foreach (LogIndex index in _proposed.Keys.Where(index => index <= covered).ToArray())
            {
                if (_proposed.Remove(index, out ProposedEntry proposed))
                    EndLocked(proposed, CommandFate.Unknown, released);
            }
        }

        released.Wake();
    }

    /// <summary>
    /// A leadership is over: whoever waits in it goes to the next leader, and what is in no entry yet never will be (R09, R11).
    /// </summary>
    public void LoseLocked(LeaderState leader, ReleasedWaiters released)
    {
        leader.LoseLocked(released);
        RefuseQueuedLocked(leader, released);
        Core.EndLeadershipLocked(leader);
    }

    /// <summary>
    /// The replica serves no more: a fault, or its end. What is in flight stays unknown. Whoever hosts the replica closes its group, so
    /// that another one can lead, and opens it again where that helps.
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
                EndLocked(proposed, CommandFate.Stopped, released);
            _proposed.Clear();
        }

        if (fault is not ObjectDisposedException)
            ReplicaLog.Fault(Core.Logger, Shard, Options.NodeId, fault);
        released.Wake();
        changes.WakeAll();
        if (fault is not ObjectDisposedException)
            Options.Stopped?.Invoke();
    }

    private bool TryTakeRound(
        LeaderState leader, out List<PendingCommand> round, out List<LingeringStep>? lingering, out Timestamp closed, out Epoch epoch)
    {
        // R13: t first, then the lease. A leader that lost it closes nothing more.
        Timestamp closing = Behind(Timestamps.LastKnown, Options.ClosedLag);
        bool mayClose = Core.Group!.HasLease(leader.Term);
        round = [];
        lingering = null;
        closed = default;
        lock (Core.Gate)
        {
            // Under which all of the round was evaluated: a change refuses what is in no round yet (R11).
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

    // What comes while an entry is on its way shares the next one: that costs three nodes far less than an entry for each, and under load
    // it is there sooner. But where few write, the way is long, or much is to be carried, the next entry does not wait for the end of the
    // one before.
    private bool MayProposeLocked(LeaderState leader)
    {
        // R11: what was evaluated under the whole range comes before the split.
        if (leader.JointAppendCount > 0 && Core.SplitLocked is not null)
            return false;
        if (leader.EntriesInFlight == 0 || leader.EntriesInFlight >= Options.EntriesInFlightMax)
            return leader.EntriesInFlight == 0;
        return leader.RegisteredCount <= FewWritesMax || _chargedBytes >= PipelinedBytes
            || Stopwatch.GetElapsedTime(leader.ProposedAt) >= Options.ShareWait;
    }

    // Closing is a read of the whole shard, below every registered write that is not in an earlier entry.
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
        // An entry of an earlier term at this index was cut off, or this one could not be there.
        if (_proposed.Remove(index, out ProposedEntry earlier))
            EndLocked(earlier, CommandFate.NotWritten, released);
        if (Core.Fault is not null)
            EndLocked(entry, CommandFate.Stopped, released);
        else if (index > Core.Applied.Index)
            _proposed.Add(index, entry);
        else if (_appliedMeanwhile.TryGetValue(index, out Term term))
            EndLocked(entry, term == entry.Term ? CommandFate.Applied : CommandFate.NotWritten, released);
        else
            EndLocked(entry, CommandFate.Unknown, released);
    }

    // R11: it was not appended and never will be. Whoever leads now has another term; or this one still does, and the log is full (R34) or
    // a hand-over has begun that may yet fail: then there is nothing to lose but this round.
    private void RefuseLocked(LeaderState leader, List<PendingCommand> round, bool leads, ReleasedWaiters released)
    {
#if RULE_SWITCHES
        if (!Rules.R11SameTerm)
        {
            _evaluatedInOldTerm.AddRange(round);
            round.Clear();
        }
#endif
        EndLocked(new ProposedEntry(leader.Term, leader, round), CommandFate.NotWritten, released);
        if (!leads)
            LoseLocked(leader, released);
    }

    /// <summary>What is in no entry yet never will be.</summary>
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
            EndLocked(command, CommandFate.NotWritten, released);
    }

    private void EndLocked(ProposedEntry entry, CommandFate fate, ReleasedWaiters released)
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

    // Registration and latches end here, with the fate (R09).
    private void EndLocked(PendingCommand command, CommandFate fate, ReleasedWaiters released)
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

    // False: there is no memory for the entry now. Nothing was written, and only this round is refused.
    private bool TryEncodeRound(List<PendingCommand> round, Timestamp closed, Epoch epoch, out ReadOnlyMemory<byte> entry)
    {
        try
        {
            entry = EntryEncoder.Encode(CollectionsMarshal.AsSpan(round), closed, epoch);
            return true;
        }
        catch (OutOfMemoryException error)
        {
            ReplicaLog.NoMemory(Core.Logger, Shard, Options.NodeId, error);
            entry = default;
            return false;
        }
    }

    private static Timestamp Behind(Timestamp timestamp, TimeSpan lag)
    {
        ulong back = (ulong)lag.TotalMilliseconds << Timestamp.CounterBits;
        return timestamp.Value > back ? new(timestamp.Value - back) : default;
    }
}
