using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Storage;

namespace ShardForge.Replication.Staging;

/// <summary>Evaluates and encodes the requests that stage writes, change their transaction's phase, or publish them.</summary>
/// <remarks>The caller holds the latches of the anchor and of all keys, so neither the record nor the keys can change.
/// <para>An engine without range tombstones, such as SQLite, deletes a range key by key, and its shard applies nothing else meanwhile. A
/// leader with such an engine therefore deletes staged writes a step at a time, after a commit and after a rollback.</para></remarks>
internal sealed class StagingSteps(ReplicaCore core, ReplicaLocks locks, WriteConflicts conflicts) : ReplicaPart(core)
{
    private const int DiscardKeysMax = 2_000, DiscardBytesMax = 1024 * 1024;

    // Published writes are deleted as the work goes on, so that a load does not need the space of its rows twice.
    private const int UndeletedStepsMax = 64;

    /// <summary>Returns null if the request was queued for proposal, and otherwise its response.</summary>
    public ShardResponse? Evaluate(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        StagedTransaction told = StagingRequests.RecordOf(write.Request);
        StagedTransaction? known = locks.Staged.Find(told.Id);
        write.Answer = Responses.Written(default, shape.Epoch);
        ShardResponse? response = write.Request.Step == WriteStep.Publish ? LookAtPublish(engine, write, known, told)
            : told.Phase >= StagedPhase.Committed ? LookAtOutcome(engine, write, known, told)
            : LookAtWrites(engine, write, known, told);
        if (response is not null)
            return response;

        lock (Core.Gate)
        {
            if (conflicts.CheckBeforeQueueLocked(write, shape) is { } refusal)
                return refusal;

            // Noting a timestamp above a published write's own tells the publisher to look at its key.
            if (write.Met is { } met)
                write.Leader.NoteResolvedLocked(write, met.Highest.Next);
            if (write.Request.Step == WriteStep.Publish)
                write.Leader.NoteResolvedLocked(write, write.Request.CommitAt);
            write.Leader.ToPropose.Enqueue(write);
            return null;
        }
    }

    /// <summary>Writes an evaluated request into a batch.</summary>
    public static void Encode(StorageBatch batch, RegisteredWrite write)
    {
        (WriteRequest request, StagedTransaction record) = (write.Request, write.Staged!);
        WriteEncoder.EndMetLocks(batch, write);
        byte[] key = [];
        for (int i = 1; i < request.Writes.Length; i++)
        {
            PackedWrite each = request.Writes.Read(i);
            if (request.Step == WriteStep.Stage)
                PutStaged(batch, record.Id, each, ref key);
            else if (write.Skipped?[i] != true)
                WriteEncoder.PutVersion(batch, each, request.CommitAt, request.Id);
        }

        if (record.Phase != StagedPhase.Ended)
        {
            if (write.StagedEnd is { } end)
                batch.DeleteRange(StagedKey.AllOf(record.Id).Start.Span, end);
            if (request is { Step: WriteStep.Publish, Writes.Length: 1 } && record.Phase == StagedPhase.Committed)
                DeleteOutsideRanges(batch, record);
            batch.Put(record.RecordKey(), record.Encode());
            return;
        }
        KeyRange all = StagedKey.AllOf(record.Id);
        batch.DeleteRange(all.Start.Span, all.End.Span);
        batch.Delete(record.RecordKey());
    }

    private static void PutStaged(StorageBatch batch, OperationId transaction, PackedWrite write, ref byte[] key)
    {
        if (key.Length < StagedKey.BytesMax(write.Key.Length))
            key = new byte[2 * StagedKey.BytesMax(write.Key.Length)];
        for (ReadOnlySpan<byte> rest = StagingRequests.WritesOf(write); !rest.IsEmpty;)
        {
            ReadOnlySpan<byte> stored = StagedWrite.Take(ref rest, out ulong sequence);
            batch.Put(key.AsSpan(0, StagedKey.Write(key, transaction, write.Key, sequence)), stored);
        }
    }

    // A step without keys follows the erasure of a dropped table. Whatever is outside the record's ranges is published or erased.
    private static void DeleteOutsideRanges(StorageBatch batch, StagedTransaction record)
    {
        KeyRange all = StagedKey.AllOf(record.Id);
        ReadOnlySpan<byte> from = all.Start.Span;
        foreach (KeyRange range in record.Ranges)
        {
            byte[] to = StagedKey.Before(record.Id, range.Start.Span);
            if (from.SequenceCompareTo(to) < 0)
                batch.DeleteRange(from, to);
            from = StagedKey.Before(record.Id, range.End.Span);
        }
        batch.DeleteRange(from, all.End.Span);
    }

    private ShardResponse? LookAtWrites(IStorageEngine engine, RegisteredWrite write, StagedTransaction? known, StagedTransaction told)
    {
        if (known is null ? !told.MayBegin : known.Phase == StagedPhase.Discarded)
            return RolledBack(write);

        // A delayed request must not write: the engine relies on getting the writes of a key oldest first (R26).
        if (known is not null && (known.Phase != StagedPhase.Open || known.Round > told.Round))
            return write.Answer;

        (WriteRun keys, Timestamp bound) = (write.Request.Writes, write.Leader.Recent.BoundOfIndexes(write));
        for (int i = 1; i < keys.Length; i++)
        {
            _ = StagingRequests.LastOf(keys.Read(i), out _);
            if (conflicts.MeetForeignLock(engine, write, i, own: default) is { } locked)
                return locked;

            // A key that the transaction has staged before has been its own since then, although it has no row lock in memory.
            ShardResponse? conflict = conflicts.FindPessimisticLock(write, i)
                ?? (bound > write.Request.StartOf(i) ? conflicts.FindConflict(engine, write, i) : null);
            if (conflict is not null && (known is null || StagedKey.Find(engine, known, keys.KeyAt(i)) is null))
                return conflict;
        }
        write.Staged = told;
        return conflicts.MeetStagedWrites(engine, write);
    }

    private static bool HasRangeTombstones(IStorageEngine engine) => engine is ILsmEngine or ITombstoneEngine;

    private static ShardResponse? LookAtOutcome(
        IStorageEngine engine, RegisteredWrite write, StagedTransaction? known, StagedTransaction told)
    {
        if (known is null || known.Phase >= StagedPhase.Committed)
            return write.Answer;

        // Every shard was prepared before the commit, so an open record was begun again by a delayed request.
        write.Staged = told.Phase == StagedPhase.Committed && known is { Phase: StagedPhase.Prepared, Ranges.Count: > 0 }
            ? known with { Phase = StagedPhase.Committed, Commit = told.Commit }
            : HasRangeTombstones(engine) ? known with { Phase = StagedPhase.Ended } : Discard(engine, write, known);
        return null;
    }

    // Chooses the writes that this step deletes, and returns the record after it.
    private static StagedTransaction Discard(IStorageEngine engine, RegisteredWrite write, StagedTransaction known)
    {
        using IStorageIterator entries = engine.Scan(StagedKey.AllOf(known.Id), new StorageScanOptions { BypassesCache = true });
        for (long count = 0, bytes = 0; write.StagedEnd is null && entries.MoveNext(); count++)
        {
            if (count >= DiscardKeysMax || bytes >= DiscardBytesMax)
                write.StagedEnd = entries.Key.ToArray();
            bytes += entries.Key.Length + entries.Value.Length;
        }
        return known with { Phase = write.StagedEnd is null ? StagedPhase.Ended : StagedPhase.Discarded, Ranges = [] };
    }

    private ShardResponse? LookAtPublish(IStorageEngine engine, RegisteredWrite write, StagedTransaction? known, StagedTransaction told)
    {
        if (known is { Phase: StagedPhase.Discarded } && told.Phase == StagedPhase.Discarded)
        {
            write.Staged = Discard(engine, write, known);
            return null;
        }

        if (known is not { Phase: StagedPhase.Committed } || told.Round != known.Round + 1)
            return RolledBack(write);

        // A later writer of a key has published it first, and has left a higher bound.
        (WriteRun keys, RecentVersions recent) = (write.Request.Writes, write.Leader.Recent);
        for (int i = recent.BoundOfIndexes(write) > known.Commit ? 1 : keys.Length; i < keys.Length; i++)
        {
            if (recent.Bound(KeyComparer.Hash(keys.KeyAt(i))) > known.Commit && StagedKey.IsPublished(engine, known, keys.KeyAt(i)))
                (write.Skipped ??= new bool[keys.Length])[i] = true;
        }
        if ((!HasRangeTombstones(engine) || told.Round % UndeletedStepsMax == 0)
            && told is { Phase: StagedPhase.Committed, Ranges: [var rest, ..] })
        {
            write.StagedEnd = StagedKey.Before(told.Id, rest.Start.Span);
        }
        write.Staged = told;
        return null;
    }

    private ShardResponse RolledBack(RegisteredWrite write) =>
        Responses.Conflict(write.Request.Writes.KeyAt(0), $"no staged writes of transaction {write.Request.Id} any more");
}
