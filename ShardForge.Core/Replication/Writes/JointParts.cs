using ShardForge.Consensus;

namespace ShardForge.Replication.Writes;

/// <summary>What a <see cref="JointWrite"/> asks of one shard. It may only read there.</summary>
internal sealed class JointPart(JointParts shard, WriteRequest request, Epoch epoch)
{
    public JointParts Shard => shard;

    public WriteRequest Request => request;

    /// <summary>Under which its sender took its keys for the shard's.</summary>
    public Epoch Epoch => epoch;

    /// <summary>Null: it is not registered yet.</summary>
    public RegisteredWrite? Write { get; set; }

    /// <summary>The range under which it is evaluated.</summary>
    public ShardShape? Shape { get; set; }

    /// <summary>Its entry is being appended.</summary>
    public bool IsAppending { get; set; }

    public bool Writes => request.Writes.Length > 0;
}

/// <summary>A shard's steps of a <see cref="JointWrite"/>: those of a commit in one shard, one by one and without a wait.</summary>
/// <remarks>Threads: any; a part has one.</remarks>
internal sealed class JointParts(
    ReplicaCore core, ShardWrites writes, WriteEvaluation evaluation, WriteConflicts conflicts, Proposals proposals) : ReplicaPart(core)
{
    public ShardId Id => Shard;

    /// <summary>How many bytes all parts may have together; 0: this shard cannot have a part now.</summary>
    public int BytesMax => Core is { Leader: { IsServing: true } leader, Fault: null } ? Core.Group!.GetJointBytesMax(leader.Term) : 0;

    /// <summary>What so many parts that write share.</summary>
    public AwaitedFate CreateFate(int partCount) => new(Core.Continuations, partCount);

    /// <summary>Registers the part, with the latches of its keys (R06, R09).</summary>
    public bool TryHold(JointPart part, AwaitedFate awaited)
    {
        part.Shape = Core.Shape;
        part.Write = Core.Leader is { IsServing: true } leader
            ? writes.TryHold(part.Request, awaited, leader, part.Shape, part.Epoch) : null;
        return part.Write is not null;
    }

    /// <summary>Before M is fixed: locks, and versions above the start. Afterwards: what was read. Null: nothing is in the way.</summary>
    public ShardResponse? Look(JointPart part)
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

    public bool TryFixAt(JointPart part, Timestamp commit) => evaluation.TryFixAt(part.Write!, part.Shape!, commit);

    /// <summary>Of a part that only reads: whether this replica still leads, and has the range and the history that it read (R07).</summary>
    public bool HasReadRight(JointPart part)
    {
        if (!Core.Group!.HasLease(part.Write!.Leader.Term))
            return false;
        lock (Core.Gate)
            return conflicts.CheckBeforeQueueLocked(part.Write, part.Shape!) is null;
    }

    /// <summary>Makes the part's entry. It closes no timestamp: entries of the queue may be appended before or behind it.</summary>
    /// <returns>False: the shard has changed. Else <see cref="EndAppend"/> follows.</returns>
    public bool TryBeginAppend(JointPart part, out JointEntry entry)
    {
        RegisteredWrite write = part.Write!;
        entry = new JointEntry(Core.Group!, write.Leader.Term, EntryEncoder.Encode([write], closed: default, part.Shape!.Epoch));
        lock (Core.Gate)
        {
            if (Core.SplitLocked is not null || conflicts.CheckBeforeQueueLocked(write, part.Shape) is not null)
                return false;
            proposals.BeginJointLocked(write.Leader);
            part.IsAppending = true;
            return true;
        }
    }

    /// <summary>With an index, only its fate ends the write (R09). Without one, it is given up, whatever step it has come to.</summary>
    public void EndAppend(JointPart part, LogIndex? index)
    {
        if (part.IsAppending)
            proposals.EndJoint(part.Write!, index);
        if (index is null && part.Write is { } write)
            writes.Release(write);
        part.IsAppending = false;
    }

    /// <summary>Whether the part's entry is in the log is not known.</summary>
    public void Stop(Exception error) => proposals.Stop(error);
}
