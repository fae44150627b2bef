using System.Buffers;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication.Copies;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>Applies committed Raft entries to the engine in log order, and wakes whoever waits for them.</summary>
/// <remarks>
/// <code>
/// entries → one batch with the applied index → add new locks and aborted ids to the in-memory tables → write the engine
///         → change feeds → remove ended locks from the table → complete proposals, release latches → wake lock waiters
/// </code>
/// Consecutive entries form a group that shares one batch. A split has its own entry and is applied alone. The Raft group makes one call at
/// a time.
/// </remarks>
internal sealed class ApplyLoop(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, EndedOperations ended, ChangeBuffer changes, VacancySurveyor surveyor,
    ExpiredDeletes expired, ReplicaSplits splits, EngineStall stall, Proposals proposals, Leadership leadership) : ReplicaPart(core)
{
    // The size of one engine write: large enough to amortize its cost, and small enough that the first entry's caller is not kept waiting.
    private const int ApplyBytesTarget = 4 * 1024 * 1024;

    // A larger group borrows its buffer from the pool. Otherwise each replica would keep one for the largest group that it ever had.
    private const int KeptBytesMax = 64 * 1024;

    // The room in a batch for the records of the applied state.
    private const int StateBytesMax = 256;

    private readonly StorageBatch _kept = new();
    private readonly List<HeldLock> _goneLocks = [];
    private StorageBatch? _borrowed;
    private ReplicaStateReader? _waitingReader;

    private StorageBatch Batch => _borrowed ?? _kept;

    /// <summary>
    /// Returns a reader that is opened when exactly this index is applied. It is missed if the index has passed, or if another reader
    /// takes its place first. Any thread may call this.
    /// </summary>
    public ReplicaStateReader ReadAt(LogIndex index)
    {
        ReplicaStateReader reader = new(index);
        Interlocked.Exchange(ref _waitingReader, reader)?.Miss();
        if (Core.Applied.Index >= index)
            reader.Miss();
        return reader;
    }

    /// <summary>Applies the next entries of the log.</summary>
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

                byte[]? buffer = RentFor(entries.Span);
                _borrowed = buffer is null ? null : StorageBatch.Over(buffer);
                int count = CollectGroup(entries.Span, out ReplicaStateRecord state, out HeldHistory held);

                // Raise the limit before the engine has it: a compaction may act on it at once, and reads of the dropped versions must fail
                // (R28).
                Core.Applied.RaiseHistoryLimit(state.HistoryLimit, held);
                surveyor.BeginGroup(Batch.Encoded);
                expired.Mark(Batch);
                await WriteGroupAsync(state, cancellationToken).ConfigureAwait(false);
                surveyor.EndGroup(Batch.Encoded);
                _borrowed = null;

                // After an error the buffer is not returned, because the engine may still be reading it.
                if (buffer?.Length <= 2 * ApplyBytesTarget)
                    ArrayPool<byte>.Shared.Return(buffer);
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

    private static byte[]? RentFor(ReadOnlySpan<CommittedEntry> entries)
    {
        int bytes = StateBytesMax;
        for (int i = 0; i < entries.Length && bytes < ApplyBytesTarget; i++)
            bytes += entries[i].Payload.Length;
        return bytes <= KeptBytesMax ? null
            : bytes <= 2 * ApplyBytesTarget ? ArrayPool<byte>.Shared.Rent(bytes) : GC.AllocateUninitializedArray<byte>(bytes);
    }

    // Puts a group of entries and the new applied state into one batch, and returns the number of entries.
    private int CollectGroup(ReadOnlySpan<CommittedEntry> entries, out ReplicaStateRecord state, out HeldHistory held)
    {
        Batch.Clear();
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
        while (count < entries.Length && Batch.Encoded.Length < ApplyBytesTarget && !ReplicaSplits.IsSplit(entries[count])
            && index != Volatile.Read(ref _waitingReader)?.Index);
        state = new ReplicaStateRecord(index, term, limit, closed);
        Span<byte> value = stackalloc byte[ReplicaStateRecord.Bytes];
        state.Write(value);
        Batch.Put(ReplicaStateRecord.Key, value);
        if (held != before)
        {
            held.Write(value);
            Batch.Put(HeldHistory.Key, value[..HeldHistory.Bytes]);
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
                    throw new InvalidDataException("a split follows other commands in the same entry.");

                if (reader.Kind == ShardCommandKind.WritesWithLocks)
                {
                    locks.Prepare(reader.Payload, Core.AppliedShapeLocked);
                    ended.Apply(reader.Payload, Core.AppliedShapeLocked);
                }
                else if (Invariant.Enabled && Rules.AreAllOn())
                {
                    CheckAboveClosed(reader.Payload, closed);
                }

                Batch.Append(reader.Payload);
            }

            closed = Timestamp.Later(closed, reader.Closed);
        }
        catch (InvalidDataException error)
        {
            throw splits.Corrupt(entry, error);
        }
    }

    // Retries until the engine accepts the batch. Repeating a write that took effect despite its error is harmless.
    private async ValueTask WriteGroupAsync(ReplicaStateRecord state, CancellationToken cancellationToken)
    {
        for (int failures = 1; ; failures++)
        {
            try
            {
                await Core.Engine.Current.WriteAsync(Batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
                break;
            }
            catch (Exception error) when (Faults.IsTransient(error))
            {
                stall.Note(error, state.AppliedIndex);
            }

            await stall.PauseAsync(failures, cancellationToken).ConfigureAwait(false);
        }

        stall.End(state.AppliedIndex);
        Options.Disk?.NoteApplied(Batch.Encoded.Length);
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
        Batch.Clear();
        Batch.Put(ReplicaStateRecord.Key, value);

        // A split is normally proposed once, because the next leader finds it in its log. If it still appears twice, every replica ignores
        // the second.
        bool isFirst = split.Epoch > before.Epoch;
        ShardShape after = isFirst ? before.Below(split) : before;
        if (isFirst)
        {
            if (split.ReplicaOn(Options.NodeId) is { } own)
            {
                SlotRange childSlots = new(split.At.Value, before.Slots.Last);
                await splits.CreateChildAsync(split, childSlots, own, entry.Index, cancellationToken).ConfigureAwait(false);
            }

            Batch.Put(ShardShape.RecordKey, after.Encode(Shard));
        }

        await WriteGroupAsync(state, cancellationToken).ConfigureAwait(false);
        if (isFirst)
        {
            lock (Core.Gate)
            {
                // If this leader narrowed its range before proposing, keep that object, so that reads that started under it stay valid.
                Core.ReshapeLocked(Core.Shape.Epoch == after.Epoch ? Core.Shape : after);
            }

            locks.Restrict(after, _goneLocks);
            await LoadEndedAsync(after, entry.Index, cancellationToken).ConfigureAwait(false);
            ReplicaLogMessages.Split(Core.Logger, Shard, Options.NodeId, entry.Index, split.Child, split.At, after.Slots);
        }

        CompleteGroup([entry], state);
    }

    // A read of cold data waits for the object store, because the split can be neither skipped nor applied in part.
    private async ValueTask LoadEndedAsync(ShardShape shape, LogIndex index, CancellationToken cancellationToken)
    {
        for (int failures = 1; ; failures++)
        {
            try
            {
                ended.Load(Core.Engine.Current, shape);
                break;
            }
            catch (ObjectStoreUnavailableException error)
            {
                stall.Note(error, index);
            }

            await stall.PauseAsync(failures, cancellationToken).ConfigureAwait(false);
        }

        stall.End(index);
    }

    private void CompleteGroup(ReadOnlySpan<CommittedEntry> entries, ReplicaStateRecord state)
    {
        ReleasedWaiters released = new();
        LeaderState? begun = null, leader;
        bool hasQueued;

        // Feeds must have the changes before the locks are removed and the waiters continue; see ChangeBuffer.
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

        // The closed timestamp takes effect only after the entry that carries it is applied (R13).
        Core.Applied.Close(state.Closed);
        released.Wake();
        WakeLockWaiters();
        OpenWaitingReader(state.AppliedIndex);
        if (begun is not null && Rules.R10WaitsForOwnEntry)
            leadership.BeginTakeOver(begun);
        else if (hasQueued && leader!.IsServing)
            proposals.Propose(leader);
    }

    private void OpenWaitingReader(LogIndex applied)
    {
        if (Volatile.Read(ref _waitingReader) is not { } reader || reader.Index > applied)
            return;
        Interlocked.CompareExchange(ref _waitingReader, null, reader);
        if (reader.Index == applied)
            reader.Open(Core.Engine.Handle, Core.AppliedShape);
        else
            reader.Miss();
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

    // Asserts that no new write lies at or below a timestamp that an earlier entry closed (R13). Lock resolutions may lie below it, but
    // they are in another kind of command.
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
