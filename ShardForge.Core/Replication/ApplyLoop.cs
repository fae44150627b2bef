using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>Puts committed entries into the engine, in the order of the log, and tells whoever waits for them.</summary>
/// <remarks><code>
/// entries → one batch with the applied index → tables of locks and of ended operations, before the engine has it → the engine
///         → change feeds → the table of locks again → fates of proposals, latches → whoever waits for a lock
/// </code>
/// Entries that follow each other share one batch. A split is alone in its entry, and applied alone.
/// <para>Threads: the group calls, one call at a time.</para></remarks>
internal sealed class ApplyLoop(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, EndedOperations ended, ChangeBuffer changes, VacancySurveyor surveyor,
    ExpiredDeletes expired, ReplicaSplits splits, EngineStall stall, Proposals proposals, Leadership leadership) : ReplicaPart(core)
{
    // Entries that share one engine write: large enough to spread its cost, small enough that the first caller does not wait for the last.
    private const int ApplyBytesTarget = 4 * 1024 * 1024;

    private readonly StorageBatch _batch = new();
    private readonly List<HeldLock> _goneLocks = [];

    /// <summary>Applies entries, the next ones of the log.</summary>
    public async ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken)
    {
        try
        {
            while (!entries.IsEmpty)
            {
                if (ReplicaSplits.IsSplit(entries.Span[0]))
                {
                    await ApplySplitAsync(entries.Span[0], cancellationToken).ConfigureAwait(false);
                    entries = entries[1..];
                    continue;
                }

                int count = CollectGroup(entries.Span, out ReplicaStateRecord state, out HeldHistory held);

                // Before the engine has it: a compaction may act on it at once, and no read may miss what that drops (R28).
                Core.Applied.RaiseHistoryLimit(state.HistoryLimit, held);
                surveyor.BeginGroup(_batch.Encoded);
                expired.Mark(_batch);
                await WriteGroupAsync(state, cancellationToken).ConfigureAwait(false);
                surveyor.EndGroup(_batch.Encoded);
                _batch.Clear(2 * ApplyBytesTarget);        // one large value would be held for good
                CompleteGroup(entries.Span[..count], state);
                entries = entries[count..];
            }
        }
        catch (Exception error) when (error is not OperationCanceledException)
        {
            // A committed entry can be neither refused nor skipped (R34): the replica stops.
            proposals.Stop(error);
            throw;
        }
    }

    // Puts entries and the state that counts them into one batch.
    private int CollectGroup(ReadOnlySpan<CommittedEntry> entries, out ReplicaStateRecord state, out HeldHistory held)
    {
        _batch.Clear();
        LogIndex index = Core.Applied.Index;
        Term term = Core.Applied.Term;
        Timestamp limit = Core.Applied.HistoryLimit, closed = Core.Applied.Closed;
        HeldHistory before = held = Core.Applied.Held;
        int count = 0;
        do
        {
            CommittedEntry entry = entries[count++];
            Invariant.Require(entry.Index == index.Next);
            Invariant.Require(entry.Term >= term);
            index = entry.Index;
            term = entry.Term;
            if (entry.Kind == RaftEntryKind.Command)
                CollectEntry(entry, ref limit, ref held, ref closed);
        }
        while (count < entries.Length && _batch.Encoded.Length < ApplyBytesTarget && !ReplicaSplits.IsSplit(entries[count]));
        state = new ReplicaStateRecord(index, term, limit, closed);
        Span<byte> value = stackalloc byte[ReplicaStateRecord.Bytes];
        state.Write(value);
        _batch.Put(ReplicaStateRecord.Key, value);
        if (held != before)
        {
            held.Write(value);
            _batch.Put(HeldHistory.Key, value[..HeldHistory.Bytes]);
        }

        return count;
    }

    private void CollectEntry(CommittedEntry entry, ref Timestamp limit, ref HeldHistory held, ref Timestamp closed)
    {
        try
        {
            ShardEntryReader reader = new(entry.Payload.Span);
            while (reader.MoveNext())
            {
                if (reader.Kind == ShardCommandKind.HistoryLimit)
                {
                    held = held.After(default, reader.ReadTimestamp(), ref limit);
                    continue;
                }

                if (reader.Kind == ShardCommandKind.HeldLimit)
                {
                    HeldHistory told = reader.ReadHeld(out Timestamp wanted);
                    held = held.After(told, wanted, ref limit);
                    continue;
                }

                if (reader.Kind == ShardCommandKind.Split)
                    throw new InvalidDataException("a split behind other commands.");

                if (reader.Kind == ShardCommandKind.WritesWithLocks)
                {
                    locks.Prepare(reader.Payload, Core.AppliedShapeLocked);
                    ended.Apply(reader.Payload, Core.AppliedShapeLocked);
                }
                else if (Invariant.Enabled && Rules.AreAllOn())
                {
                    CheckAboveClosed(reader.Payload, closed);
                }

                _batch.Append(reader.Payload);
            }

            closed = Timestamp.Later(closed, reader.Closed);
        }
        catch (InvalidDataException error)
        {
            throw splits.Damaged(entry, error);
        }
    }

    // A write that had an effect although it failed may come twice: it has the same keys and values.
    private async ValueTask WriteGroupAsync(ReplicaStateRecord state, CancellationToken cancellationToken)
    {
        for (int failures = 1; ; failures++)
        {
            try
            {
                await Core.Engine.Present.WriteAsync(_batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
                break;
            }
            catch (Exception error) when (Faults.Passes(error))
            {
                stall.Note(error, state.AppliedIndex);
            }

            await stall.PauseAsync(failures, cancellationToken).ConfigureAwait(false);
        }

        stall.End(state.AppliedIndex);
    }

    private async ValueTask ApplySplitAsync(CommittedEntry entry, CancellationToken cancellationToken)
    {
        Invariant.Require(entry.Index == Core.Applied.Index.Next);
        Invariant.Require(entry.Term >= Core.Applied.Term);
        (SplitSpec split, Timestamp closed) = splits.Read(entry);
        ShardShape before = Core.AppliedShape;
        ReplicaStateRecord state = new(entry.Index, entry.Term, Core.Applied.HistoryLimit, Timestamp.Later(Core.Applied.Closed, closed));
        Span<byte> value = stackalloc byte[ReplicaStateRecord.Bytes];
        state.Write(value);
        _batch.Clear();
        _batch.Put(ReplicaStateRecord.Key, value);

        // A leader proposes a split once, since the next one finds it in its log. Should it come twice all the same, the first counts, on
        // every replica.
        bool isFirst = split.Epoch > before.Epoch;
        ShardShape after = isFirst ? before.Below(split) : before;
        if (isFirst)
        {
            if (split.ReplicaOn(Options.NodeId) is { } own)
            {
                SlotRange childSlots = new(split.At.Value, before.Slots.Last);
                await splits.CreateChildAsync(split, childSlots, own, entry.Index, cancellationToken).ConfigureAwait(false);
            }

            _batch.Put(ShardShape.RecordKey, after.Encode(Shard));
        }

        await WriteGroupAsync(state, cancellationToken).ConfigureAwait(false);
        if (isFirst)
        {
            lock (Core.Gate)
            {
                // A leader that narrowed it before keeps the object: reads under it go on.
                Core.ReshapeLocked(Core.Shape.Epoch == after.Epoch ? Core.Shape : after);
            }

            locks.Restrict(after, _goneLocks);
            ended.Load(Core.Engine.Present, after);
            ReplicaLog.Split(Core.Logger, Shard, Options.NodeId, entry.Index, split.Child, split.At, after.Slots);
        }

        CompleteGroup([entry], state);
    }

    private void CompleteGroup(ReadOnlySpan<CommittedEntry> entries, ReplicaStateRecord state)
    {
        ReleasedWaiters released = new();
        LeaderState? begun = null, leader;
        bool hasQueued;

        // Before locks go and whoever waits goes on: see ChangeBuffer.
        if (changes.IsActive)
            AddChanges(entries);
        locks.Settle(_goneLocks);
        lock (Core.Gate)
        {
            leader = Core.Leader;
            if (leader is not null && Core.Applied.Term < leader.Term && state.AppliedTerm == leader.Term)
                begun = leader;
            Core.Applied.AdvanceLocked(state.AppliedIndex, state.AppliedTerm);
            foreach (CommittedEntry entry in entries)
                proposals.NoteAppliedLocked(entry.Index, entry.Term, released);
            Core.Applied.TakePromiseLocked();
            hasQueued = leader is { ToPropose.Count: > 0 } or { Lingering.Count: > 0 };
        }

        // R13: it counts once the entries up to the one that names it are applied.
        Core.Applied.Close(state.Closed);
        released.Wake();
        WakeLockWaiters();
        if (begun is not null && Rules.R10WaitsForOwnEntry)
            leadership.BeginTakeOver(begun);
        else if (hasQueued && leader!.IsServing)
            proposals.Propose(leader);
    }

    private void AddChanges(ReadOnlySpan<CommittedEntry> entries)
    {
        foreach (CommittedEntry entry in entries)
        {
            if (entry.Kind != RaftEntryKind.Command)
                continue;
            ShardEntryReader reader = new(entry.Payload.Span);
            while (reader.MoveNext())
            {
                if (reader.Kind is ShardCommandKind.Writes or ShardCommandKind.WritesWithLocks)
                    changes.Add(reader.Payload);
            }
        }
    }

    private void WakeLockWaiters()
    {
        if (_goneLocks.Count == 0)
            return;
        OperationId? forgotten = null;
        foreach (HeldLock held in _goneLocks)
        {
            if (forgotten != held.Lock.Transaction)
                hints.Forget(held.Lock.Transaction);
            forgotten = held.Lock.Transaction;
            held.Complete();
            changes.NoteUnlocked(held.Key);
        }

        _goneLocks.Clear();
    }

    // R13: no earlier entry promised that this write would not come. A lock's commit may come below; it is not of this kind.
    private static void CheckAboveClosed(ReadOnlySpan<byte> encodedBatch, Timestamp closed)
    {
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (reader.Kind == StorageOperationKind.Put && MvccKey.SpaceOf(reader.Key) == KeySpace.Version)
                Invariant.Check(MvccKey.ReadSuffix(reader.Key[^MvccKey.SuffixBytes..]) > closed);
        }
    }
}
