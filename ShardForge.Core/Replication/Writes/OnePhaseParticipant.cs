using ShardForge.Consensus.Entries;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Writes;

/// <summary>One shard's part of a one-phase commit (<see cref="OnePhaseWrite"/>). A part may have only reads to validate.</summary>
internal sealed class OnePhasePart(OnePhaseParticipant shard, WriteRequest request, Epoch epoch)
{
    public OnePhaseParticipant Shard => shard;

    public WriteRequest Request => request;

    /// <summary>The shard's epoch in the sender's map.</summary>
    public Epoch Epoch => epoch;

    /// <summary>The registered write, or null before registration.</summary>
    public RegisteredWrite? Write { get; set; }

    /// <summary>The range and epoch under which the part is evaluated.</summary>
    public ShardShape? Shape { get; set; }

    /// <summary>Whether the part's entry is being appended.</summary>
    public bool IsAppending { get; set; }

    public bool Writes => request.Writes.Length > 0;
}

/// <summary>
/// A shard's side of a one-phase commit (<see cref="OnePhaseWrite"/>): the steps of a single-shard commit, exposed one by one and without
/// waiting.
/// </summary>
/// <remarks>Thread-safe, but each part is driven by one thread.</remarks>
internal sealed class OnePhaseParticipant(
    ReplicaCore core, ShardWrites writes, WriteEvaluation evaluation, WriteConflicts conflicts, Proposals proposals) : ReplicaPart(core)
{
    public ShardId Id => Shard;

    /// <summary>The size limit for all parts together, or 0 if this shard cannot take part now.</summary>
    public int BytesMax =>
        Core is { Leader: { IsServing: true } leader, Fault: null } ? Core.Group!.GetAtomicProposalBytesMax(leader.Term) : 0;

    /// <summary>Creates the outcome that the given number of writing parts share.</summary>
    public AwaitedCommandOutcome CreateFate(int partCount) => new(Core.Continuations, partCount);

    /// <summary>Registers the part and takes the latches of its keys (R06, R09). Returns false if that would have to wait.</summary>
    public bool TryHold(OnePhasePart part, AwaitedCommandOutcome awaited)
    {
        part.Shape = Core.Shape;
        part.Write = Core.Leader is { IsServing: true } leader
            ? writes.TryHold(part.Request, awaited, leader, part.Shape, part.Epoch) : null;
        return part.Write is not null;
    }

    /// <summary>
    /// Before the commit timestamp is fixed, checks for locks and write conflicts; afterwards, validates the reads. Returns null on
    /// success.
    /// </summary>
    public ShardResponse? Look(OnePhasePart part)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            RegisteredWrite write = part.Write!;
            return write.CommitTimestamp.IsZero
                ? evaluation.FindLock(engine.Engine, write) ?? evaluation.FindConflict(engine.Engine, write)
                : evaluation.Validate(engine.Engine, write, part.Shape!);
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return Responses.Faulted(error);
        }
        finally
        {
            engine.Exit();
        }
    }

    public bool TryFixAt(OnePhasePart part, Timestamp commit) => evaluation.TryFixAt(part.Write!, part.Shape!, commit);

    /// <summary>For a read-only part: whether this replica still leads, with the range and the history that the part read (R07).</summary>
    public bool HasReadRight(OnePhasePart part)
    {
        if (!Core.Group!.HasLease(part.Write!.Leader.Term))
            return false;
        lock (Core.Gate)
            return conflicts.CheckBeforeQueueLocked(part.Write, part.Shape!) is null;
    }

    /// <summary>Encodes the part's log entry. It closes no timestamp, because queued entries may be appended before or after it.</summary>
    /// <returns>False if the leadership or range has changed. Otherwise the caller must call <see cref="EndAppend"/>.</returns>
    public bool TryBeginAppend(OnePhasePart part, out AtomicProposalEntry entry)
    {
        RegisteredWrite write = part.Write!;
        entry = new AtomicProposalEntry(Core.Group!, write.Leader.Term, EntryEncoder.Encode([write], closed: default, part.Shape!.Epoch));
        lock (Core.Gate)
        {
            if (Core.SplitLocked is not null || conflicts.CheckBeforeQueueLocked(write, part.Shape) is not null)
                return false;
            proposals.BeginJointLocked(write.Leader);
            part.IsAppending = true;
            return true;
        }
    }

    /// <summary>
    /// Finishes the append. With an index, the write stays registered until its outcome is known (R09); without one, it is abandoned.
    /// </summary>
    public void EndAppend(OnePhasePart part, LogIndex? index)
    {
        if (part.IsAppending)
            proposals.EndJoint(part.Write!, index);
        if (index is null && part.Write is { } write)
            writes.Release(write);
        part.IsAppending = false;
    }

    /// <summary>Stops the replica, because it is unknown whether the part's entry is in the log.</summary>
    public void Stop(Exception error) => proposals.Stop(error);
}
