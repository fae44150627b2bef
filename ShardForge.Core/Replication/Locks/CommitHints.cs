using System.Collections.Concurrent;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Locks;

/// <summary>
/// An in-memory table of transactions that have irrevocably committed but still have locks in this shard. Their owners send these hints, so
/// that reads can read through the locks before they are resolved (R15).
/// </summary>
/// <remarks>Thread-safe. A lost hint costs only a status query at the transaction's primary.</remarks>
internal sealed class CommitHints(ReplicaCore core, ReplicaLocks locks) : ReplicaPart(core)
{
    // At this size the table is cleared. Hints only save status queries, so that is safe.
    private const int HintsMax = 65_536;

    // A read barrier reports at most this many outcomes. A read that meets another lock goes to the leader.
    private const int ListedMax = 64;

    private readonly ConcurrentDictionary<OperationId, Timestamp> _hints = new();
    private int _count;     // ConcurrentDictionary.Count would take all its locks

    /// <summary>On a follower, the outcomes that the leader has reported with the last read barrier.</summary>
    public IReadOnlyList<DecidedTransaction> Reported { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = [];

    /// <summary>Returns some of the known outcomes, for a follower's <see cref="Reported"/>.</summary>
    public DecidedTransaction[] List() => Volatile.Read(ref _count) == 0 ? []
        : [.. _hints.Select(static hint => new DecidedTransaction(hint.Key, hint.Value)).Take(ListedMax)];

    /// <summary>Whether a transaction is known to be committed.</summary>
    public bool Contains(OperationId transaction) => _hints.ContainsKey(transaction);

    /// <summary>Returns a transaction's commit timestamp, or zero if it is not known.</summary>
    public Timestamp Find(OperationId transaction) => _hints.GetValueOrDefault(transaction);

    /// <summary>Drops a hint when one of the transaction's locks is resolved. Reads that meet its other locks ask the primary.</summary>
    public void Forget(OperationId transaction)
    {
        if (_hints.TryRemove(transaction, out _))
            Interlocked.Decrement(ref _count);
    }

    /// <summary>Records a hint for the keys of a resolution request.</summary>
    public void Hint(OperationId transaction, Timestamp commit, WriteRun writes)
    {
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[writes.Length];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = writes[i].Key;
        Hint(transaction, commit, keys);
    }

    /// <summary>Records that a transaction has committed, and wakes the requests that wait for its locks on these keys.</summary>
    public void Hint(OperationId transaction, Timestamp commit, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        // Release the transaction's pessimistic locks now. Their waiters can read its writes through the prewrite locks.
        Core.Leader?.PessimisticLocks.Release(transaction);
        if (Volatile.Read(ref _count) >= HintsMax)
        {
            foreach (OperationId other in _hints.Keys)
                Forget(other);
        }

        bool isHeld = false;
        foreach (ReadOnlyMemory<byte> key in keys)
        {
            if (locks.TryGet(key.Span, out HeldLock? held) && held.Lock.Transaction == transaction)
            {
                if (!isHeld && _hints.TryAdd(transaction, commit))
                    Interlocked.Increment(ref _count);
                isHeld = true;
                held.Wake();
            }
        }

        // If the locks were resolved meanwhile, nothing else would remove the hint.
        if (isHeld && !IsLocked(keys, transaction))
            Forget(transaction);
    }

    /// <summary>Looks up a transaction's outcome among those that the reader knows, and then among the hints.</summary>
    public DecidedTransaction? FindDecided(OperationId transaction, IReadOnlyList<DecidedTransaction> known)
    {
        foreach (DecidedTransaction decided in known)
        {
            if (decided.Id == transaction)
                return decided;
        }

        return _hints.TryGetValue(transaction, out Timestamp commit) ? new DecidedTransaction(transaction, commit)
            : Core.Leader is null ? FindOnFollower(transaction) : null;
    }

    // Owners send their hints to leaders only. An outcome is final, so a follower may take it from any other source.
    private DecidedTransaction? FindOnFollower(OperationId transaction)
    {
        foreach (DecidedTransaction decided in Reported)
        {
            if (decided.Id == transaction)
                return decided;
        }

        return Options.FindOutcome?.Invoke(transaction) is { } commit ? new DecidedTransaction(transaction, commit) : null;
    }

    /// <summary>Decides how a lock affects a read of its key.</summary>
    /// <param name="met">The lock.</param>
    /// <param name="readAt">The read's timestamp.</param>
    /// <param name="decided">The outcomes that the reader knows.</param>
    /// <param name="commit">The commit timestamp of the lock's transaction, if it is known to have committed.</param>
    public LockVisibility LookAt(LockRecord met, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided, out Timestamp commit)
    {
        commit = default;
        if (met.MinimumCommit > readAt || !Rules.R14ReadsMeetLocks)
            return LockVisibility.Nothing;
        if (!met.CommittedAt.IsZero)
        {
            commit = met.CommittedAt;
            return LockVisibility.Committed;
        }
        if (FindDecided(met.Transaction, decided) is not { } known)
            return LockVisibility.Undecided;
        commit = known.Commit;
        return known.IsCommitted && known.Commit <= readAt ? LockVisibility.Committed : LockVisibility.Nothing;
    }

    private bool IsLocked(IReadOnlyList<ReadOnlyMemory<byte>> keys, OperationId transaction)
    {
        foreach (ReadOnlyMemory<byte> key in keys)
        {
            if (locks.TryGet(key.Span, out HeldLock? held) && held.Lock.Transaction == transaction)
                return true;
        }

        return false;
    }
}

/// <summary>How a prewrite lock affects a read of its key.</summary>
internal enum LockVisibility : byte
{
    /// <summary>The read ignores the lock, because its transaction aborted or commits above the read's timestamp.</summary>
    Nothing = 0,

    /// <summary>The read returns the lock's value.</summary>
    Committed,

    /// <summary>The read must first find out the transaction's outcome.</summary>
    Undecided,
}
