using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>
/// What keeps a write from one of its keys: a lock of another transaction, a pessimistic lock, or a version above its transaction's start.
/// </summary>
/// <remarks>Called with the latches of the write's keys held.</remarks>
internal sealed class WriteConflicts(ReplicaCore core, ReplicaLocks locks, CommitHints hints) : ReplicaPart(core)
{
    // The one place where a write meets a foreign lock: it lets go of everything and comes again (R12); but where nothing is left of the
    // lock but its end, that goes into the write's own entry.
    public ShardResponse? MeetForeignLock(IStorageEngine engine, RegisteredWrite write, int at, OperationId own)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes[at].Key.Span;
        if (!locks.TryGet(key, out HeldLock? held) || held.Lock.Transaction == own)
            return null;
        if (held.ResolvedAt is { IsZero: false } commit && held.Lock.Transaction != request.Id && Options.Linger > TimeSpan.Zero)
        {
            if (request.StartOf(at) is { } start && commit > start && Rules.R12ConflictsAboveStart)
                return Responses.Conflict(key, $"a version at {commit}, above the transaction's start at {start}");

            // What is computed from the key's value, and what shares its latch, wait for the version.
            if (request is { HasCondition: false, Change: ValueChange.None } && !write.IsShared
                && MvccReader.ReadLock(engine, key) is { } bytes
                && LockRecord.Decode(bytes) is { } met && met.Transaction == held.Lock.Transaction)
            {
                (write.Met ??= new MetLocks(request.Writes.Length)).Add(at, met, commit);
                return null;
            }
        }

        return IsDoomed(write, at, held.Lock) ?? Responses.Locked(held.Key, held.Lock);
    }

    // The one place where a write meets another transaction's pessimistic lock. A put, which holds nothing, queues for the key. A
    // transaction's write would mostly find a newer version afterwards, and its transaction may hold locks elsewhere, so it fails at once.
    public ShardResponse? FindPessimisticLock(RegisteredWrite write, int at)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes[at].Key.Span;
        if (request.Start is not null && write.Leader.RowLocks is { Count: > 0 } rows && rows.FindHolder(key, request.Id) is { } locker)
            return Responses.Conflict(key, $"a row lock of transaction {locker}");
        if (write.Leader.PessimisticLocks.FindHolder(key, request.Id) is not { } holder)
            return null;
        return request.Step == WriteStep.Prewrite || request.Start is not null
            ? Responses.Conflict(key, $"a lock that transaction {holder.Id} took for its update")
            : Responses.PessimisticallyLocked(key.ToArray(), holder.Id, holder.Age);
    }

    // R12: a version above the transaction's start.
    public ShardResponse? FindConflict(IStorageEngine engine, RegisteredWrite write, int at)
    {
        if (write.Request.StartOf(at) is not { } start || !Rules.R12ConflictsAboveStart
            || write.Leader.Recent.Bound(write.KeyHashes[at]) <= start)
        {
            return null;
        }

        ReadOnlySpan<byte> key = write.Request.Writes[at].Key.Span;
        Timestamp newest = MvccReader.ReadHeader(engine, key, Timestamp.Max).Timestamp;
        return newest > start ? Responses.Conflict(key, $"a version at {newest}, above the transaction's start at {start}") : null;
    }

    /// <summary>
    /// What may have changed since the write came: the leadership, the range, the limit of history. Null: it may be queued to be proposed.
    /// </summary>
    public ShardResponse? CheckBeforeQueueLocked(RegisteredWrite write, ShardShape shape)
    {
        if (Core.Fault is not null || (write.Leader.IsLost && Rules.R11SameTerm))
            return NotLeader();
        if (Core.Shape != shape)
            return Responses.WrongShard(Core.Shape.Epoch);
        WriteRequest request = write.Request;
        Timestamp limit = Core.Applied.HistoryLimit;
        if (request.Start is { } start)
            return start < limit && Rules.R12StartsAboveLimit ? Responses.HistoryGone(start, limit) : null;

        // R22: a blind one looks for nothing but what an earlier attempt of its id wrote. That may be collected, and this one would write
        // it again.
        if (request.Step is not (WriteStep.Commit or WriteStep.Prewrite) || request.KnownTimestamp >= limit || !Rules.R22BeginsAboveLimit)
            return null;
        return request.Step == WriteStep.Prewrite
            ? Responses.HistoryGone(request.KnownTimestamp, limit)
            : TracesGone(request.KnownTimestamp, limit);
    }

    /// <summary>An earlier attempt may have written what is collected by now.</summary>
    public ShardResponse TracesGone(Timestamp begun, Timestamp limit) =>
        Responses.TracesGone(begun, limit, Timestamp.Later(Timestamps.LastKnown, limit));

    // R20 lets it wait; but a lock with M above its start ends in a version above its start, unless the other is rolled back. So it fails
    // at once: a re-run waits where waiting pays, in its reads.
    private ShardResponse? IsDoomed(RegisteredWrite write, int at, LockRecord met)
    {
        // A transaction that has locked its rows has read through every lock on them, so this one is decided.
        WriteRequest request = write.Request;
        if (write.Leader.RowLocks?.HasLocks(request.Id) == true)
            return null;
        if (request.StartOf(at) is not { } start || met.MinimumCommit <= start || !Rules.R12ConflictsAboveStart)
            return null;
        if (hints.FindDecided(met.Transaction, []) is { IsCommitted: false })
            return null;
        return Responses.Conflict(
            request.Writes[0].Key.Span,
            $"beside it a lock of transaction {met.Transaction}, which commits above the transaction's start at {start}");
    }
}
