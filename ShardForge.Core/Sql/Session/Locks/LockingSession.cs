using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Locks;

/// <summary>What other threads may know of a session's locks and waits. It does not keep the session itself alive.</summary>
internal sealed class LockingSession(OperationId id, int processId)
{
    public OperationId Id => id;

    public int ProcessId => processId;

    public DateTimeOffset CreatedAt { get; init; }

    /// <summary>Guards <see cref="Held"/>. Only the session's own thread takes it while nobody wants a strong lock.</summary>
    public Lock Gate { get; } = new();

    /// <summary>The table locks in the order in which they were taken, each with <see cref="NodeTableLocks.Clock"/> of that moment.
    /// </summary>
    public List<(TableLock Lock, long TakenAt)> Held { get; } = new(8);

    /// <summary>The open transaction, by whose id the leaders know its row locks.</summary>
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

    /// <summary>The modes that it holds on the target of a lock, as bits. The caller is the session, or has the gate.</summary>
    public int ModesOn(TableLock target)
    {
        int bits = 0;
        foreach ((TableLock held, _) in Held)
            bits |= held.HasTargetOf(target) ? held.Mode.Bit() : 0;
        return bits;
    }
}
