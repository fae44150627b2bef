using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Checks what can block a write on a key: another transaction's prewrite lock, a pessimistic or row lock, or a version above the
/// transaction's start.
/// </summary>
/// <remarks>The caller holds the latches of the write's keys.</remarks>
internal sealed class WriteConflicts(ReplicaCore core, ReplicaLocks locks, CommitHints hints) : ReplicaPart(core)
{
    // Handles another transaction's prewrite lock. Normally the write releases its latches, waits and is evaluated again (R12). If the
    // lock's commit is already durable, the write resolves it in its own entry instead.
    public ShardResponse? MeetForeignLock(IStorageEngine engine, RegisteredWrite write, int at, OperationId own)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(at);
        if (!locks.TryGet(key, out HeldLock? held) || held.Lock.Transaction == own)
            return null;
        if (held.ResolvedAt is { IsZero: false } commit && held.Lock.Transaction != request.Id && Options.Linger > TimeSpan.Zero)
        {
            if (request.StartOf(at) is { } start && commit > start && Rules.R12ConflictsAboveStart)
                return Responses.Conflict(key, $"a version at {commit}, above the transaction's start at {start}");

            // A write that reads the key's value, or shares its latch, must wait until the lock has become a version.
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

    /// <summary>
    /// Checks a write against the staged writes of other transactions (R85). It publishes those that have committed (R89).
    /// </summary>
    public ShardResponse? MeetStagedWrites(IStorageEngine engine, RegisteredWrite write)
    {
        WriteRequest request = write.Request;
        ShardResponse? locked = null;
        foreach (StagedTransaction other in locks.Staged.All)
        {
            // Blind writes go only to ranges that no other transaction can commit to.
            if (other.Id == request.Id || request.IsFill || (request.Start is null && other.Phase == StagedPhase.Open))
                continue;
            for (int at = 0; at < request.Writes.Length; at++)
            {
                ReadOnlySpan<byte> key = request.Writes.KeyAt(at);
                if (write.Skipped?[at] == true || StagedKey.Find(engine, other, key) is not { } staged
                    || StagedKey.IsPublished(engine, other, key))
                    continue;

                // A key without a lock of its own is met when the end of its transaction has reached the row's shard first.
                if (other.Phase == StagedPhase.Committed ? other.Commit > request.StartOf(at) : staged.Level != 0
                    && request.Start is not null)
                    return Responses.Conflict(key, $"a staged write of transaction {other.Id}");
                if (other.Phase == StagedPhase.Committed)
                    (write.Met ??= new MetLocks(request.Writes.Length)).Add(at, other.ToLock(staged), other.Commit);
                else
                    locked ??= Responses.Locked(key.ToArray(), other.ToLock(staged).WithoutValue());
            }
        }
        return locked;
    }

    // Handles another transaction's pessimistic or row lock. A blind put holds nothing, and queues for a pessimistic lock. A transaction
    // fails at once, because it may hold locks elsewhere and would usually find a newer version after waiting.
    public ShardResponse? FindPessimisticLock(RegisteredWrite write, int at)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(at);
        if (request.Start is not null && !write.PassesRowLocks && write.Leader.RowLocks is { Count: > 0 } rows)
        {
            // A load is often alone in its shard, and then looks up no more of its keys. The first may be an anchor.
            write.PassesRowLocks = at == 1 && rows.HasOnlyNewKeysOf(request.Id);
            if (!write.PassesRowLocks && rows.FindHolder(key, request.Id) is { } locker)
                return Responses.Conflict(key, $"a row lock of transaction {locker}");
        }

        if (write.Leader.PessimisticLocks.FindHolder(key, request.Id) is not { } holder)
            return null;
        return request.Step == WriteStep.Prewrite || request.Start is not null
            ? Responses.Conflict(key, $"a lock that transaction {holder.Id} took for its update")
            : Responses.PessimisticallyLocked(key.ToArray(), holder.Id, holder.Age);
    }

    /// <summary>Returns the timestamp of the version that an earlier attempt of a request wrote at a key, or zero (R22).</summary>
    public Timestamp FindOwnVersion(IStorageEngine engine, RegisteredWrite write, int at)
    {
        // No attempt commits before the timestamp from which the key is validated. A transaction that has waited for a lock thus skips
        // the versions of all those that were ahead of it.
        WriteRequest request = write.Request;
        Timestamp above = request.StartOf(at) is { } start && start > request.KnownTimestamp && start <= Timestamps.LastKnown
            ? start.Previous : request.KnownTimestamp;
        return write.Leader.Recent.Bound(write.KeyHashes[at]) > above
            ? MvccReader.FindOperation(engine, request.Writes.KeyAt(at), request.Id, above) : default;
    }

    // First committer wins: a version above the transaction's start is a conflict (R12).
    public ShardResponse? FindConflict(IStorageEngine engine, RegisteredWrite write, int at)
    {
        if (write.Request.StartOf(at) is not { } start || !Rules.R12ConflictsAboveStart
            || write.Leader.Recent.Bound(write.KeyHashes[at]) <= start)
        {
            return null;
        }

        ReadOnlySpan<byte> key = write.Request.Writes.KeyAt(at);
        Timestamp newest = MvccReader.ReadHeader(engine, key, Timestamp.Max).Timestamp;

        // A version that was read from a lagging replica may have been deleted since, and its tombstone collected (R93).
        if (newest.IsZero && start.Value > 1 && start < Core.Applied.HistoryLimit && start < write.Request.Start)
            return Responses.Conflict(key, $"no version, and was read at {start}, which is below the history limit");
        return newest > start ? Responses.Conflict(key, $"a version at {newest}, above the transaction's start at {start}") : null;
    }

    /// <summary>
    /// Checks again what may have changed since the write arrived: leadership, range and history limit. Returns null if it may be proposed.
    /// </summary>
    public ShardResponse? CheckBeforeQueueLocked(RegisteredWrite write, ShardShape shape)
    {
        if (Core.Fault is not null || (write.Leader.IsLost && Rules.R11SameTerm))
            return NotLeader();
        if (Core.Shape != shape)
            return Responses.WrongShard(Core.Shape.Epoch);
        WriteRequest request = write.Request;
        Timestamp limit = Core.Applied.HistoryLimit;
        foreach (Timestamp since in request.ReadSince)
        {
            if (since < limit)
                return Responses.HistoryGone(since, limit);
        }

        if (request.Start is { } start)
            return start < limit && Rules.R12StartsAboveLimit ? Responses.HistoryGone(start, limit) : null;

        // A blind write needs history only to find an earlier attempt of its id. If that may have been collected, this attempt could apply
        // the write twice (R22).
        if (request.Step is not (WriteStep.Commit or WriteStep.Prewrite) || request.KnownTimestamp >= limit || !Rules.R22BeginsAboveLimit)
            return null;
        return request.Step == WriteStep.Prewrite
            ? Responses.HistoryGone(request.KnownTimestamp, limit)
            : TracesGone(request.KnownTimestamp, limit);
    }

    /// <summary>Returns the response for a request whose earlier attempt may have been written and since been garbage-collected.</summary>
    public ShardResponse TracesGone(Timestamp begun, Timestamp limit) =>
        Responses.TracesGone(begun, limit, Timestamp.Later(Timestamps.LastKnown, limit));

    // R20 would let the write wait, but a lock above its start becomes a conflicting version unless the owner aborts. Fail at once instead;
    // the retry waits for the lock in its reads, where waiting helps.
    private ShardResponse? IsDoomed(RegisteredWrite write, int at, LockRecord met)
    {
        // A transaction with row locks has already read through every prewrite lock on its rows, so this lock is decided.
        WriteRequest request = write.Request;
        if (write.Leader.RowLocks?.HasLocks(request.Id) == true)
            return null;
        if (request.StartOf(at) is not { } start || met.MinimumCommit <= start || !Rules.R12ConflictsAboveStart)
            return null;
        if (hints.FindDecided(met.Transaction, []) is { IsCommitted: false })
            return null;
        return Responses.Conflict(
            request.Writes.KeyAt(at),
            $"been refused because of a lock of transaction {met.Transaction}, which commits above the transaction's start at {start}");
    }
}
