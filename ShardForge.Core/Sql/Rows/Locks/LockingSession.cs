using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The part of a session's lock and wait state that other threads may read. It holds no reference to the session.</summary>
internal sealed class LockingSession(OperationId id, int processId)
{
    public OperationId Id => id;

    public int ProcessId => processId;

    public DateTimeOffset CreatedAt { get; init; }

    /// <summary>Whether the session has left these locks behind, with a commit whose outcome is not known yet (R104).</summary>
    public bool IsDetached { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Guards <see cref="Held"/>. The lock is uncontended unless some session wants a strong table lock.</summary>
    public Lock Gate { get; } = new();

    /// <summary>
    /// The held table locks in the order of acquisition, each with the value of <see cref="NodeTableLocks.Clock"/> at that time.
    /// </summary>
    public List<(TableLock Lock, long TakenAt)> Held { get; } = new(8);

    /// <summary>The open transaction, whose id identifies its row locks on the shard leaders.</summary>
    public ClientTransaction? Transaction
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    public SessionWait? Wait
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    /// <summary>
    /// Returns a bit mask of the modes held on the lock's target. The caller must be the session itself or hold the gate.
    /// </summary>
    public int ModesOn(TableLock target)
    {
        int bits = 0;
        foreach ((TableLock held, _) in Held)
            bits |= held.HasTargetOf(target) ? held.Mode.Bit() : 0;
        return bits;
    }
}
