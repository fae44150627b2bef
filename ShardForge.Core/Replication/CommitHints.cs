using System.Collections.Concurrent;
using ShardForge.Mvcc;

namespace ShardForge.Replication;

/// <summary>
/// Transactions that are committed for good while their locks are still here: told by their owners, kept in memory, so that reads pass the
/// locks before they are resolved (R15).
/// </summary>
/// <remarks>Threads: safe for concurrent use. A lost hint costs a question at the transaction's primary, nothing else.</remarks>
internal sealed class CommitHints(ReplicaCore core, ReplicaLocks locks) : ReplicaPart(core)
{
    // A hint only saves questions: what is above this is asked for.
    private const int HintsMax = 65_536;

    private readonly ConcurrentDictionary<OperationId, Timestamp> _hints = new();
    private int _count;     // the dictionary would take all its locks to tell

    /// <summary>Whether a transaction is known to be committed.</summary>
    public bool Contains(OperationId transaction) => _hints.ContainsKey(transaction);

    /// <summary>When it was committed; zero: not known.</summary>
    public Timestamp Find(OperationId transaction) => _hints.GetValueOrDefault(transaction);

    /// <summary>One of its locks is gone. It may have more here; those are asked for.</summary>
    public void Forget(OperationId transaction)
    {
        if (_hints.TryRemove(transaction, out _))
            Interlocked.Decrement(ref _count);
    }

    /// <summary>As the other one, for the keys of a resolution.</summary>
    public void Hint(OperationId transaction, Timestamp commit, KeyWrite[] writes)
    {
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[writes.Length];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = writes[i].Key;
        Hint(transaction, commit, keys);
    }

    /// <summary>A transaction is committed for good: whoever waits for one of its locks on these keys looks again.</summary>
    public void Hint(OperationId transaction, Timestamp commit, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        // It ends here: whoever waits for its keys reads what it wrote through its locks.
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

        // Resolved meanwhile: nobody would take the hint out again.
        if (isHeld && !IsLocked(keys, transaction))
            Forget(transaction);
    }

    /// <summary>What is known of a transaction: by the reader, or here.</summary>
    public DecidedTransaction? FindDecided(OperationId transaction, IReadOnlyList<DecidedTransaction> known)
    {
        foreach (DecidedTransaction decided in known)
        {
            if (decided.Id == transaction)
                return decided;
        }

        return _hints.TryGetValue(transaction, out Timestamp commit) ? new DecidedTransaction(transaction, commit) : null;
    }

    /// <summary>What a read sees of a key with a lock.</summary>
    /// <param name="met">The lock.</param>
    /// <param name="readAt">The read's timestamp.</param>
    /// <param name="decided">What the reader knows.</param>
    /// <param name="commit">When the lock's transaction was committed, if it was.</param>
    public LockSight LookAt(LockRecord met, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided, out Timestamp commit)
    {
        commit = default;
        if (met.MinimumCommit > readAt || !Rules.R14ReadsMeetLocks)
            return LockSight.Nothing;
        if (FindDecided(met.Transaction, decided) is not { } known)
            return LockSight.Undecided;
        commit = known.Commit;
        return known.IsCommitted && known.Commit <= readAt ? LockSight.Committed : LockSight.Nothing;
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

/// <summary>What a read sees of a key with a lock.</summary>
internal enum LockSight : byte
{
    /// <summary>Nothing of it, the versions alone count: the transaction was aborted, or commits above the read.</summary>
    Nothing = 0,

    /// <summary>The lock's value.</summary>
    Committed,

    /// <summary>It has to ask what becomes of the transaction.</summary>
    Undecided,
}
