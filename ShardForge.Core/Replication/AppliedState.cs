using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>How far the replica has applied its log, and what that says about reads: below which timestamp history is gone, and up to which
/// one no write will come any more.</summary>
/// <remarks>
/// The engine keeps all of it but promises in one record (<see cref="ReplicaStateRecord"/>), written in one batch with the entries that it
/// counts.
/// <para>Threads: the apply loop writes, under the gate where a member is named <c>…Locked</c>; any thread reads.</para></remarks>
internal sealed class AppliedState
{
    private sealed record ClosePromise(LogIndex Index, Timestamp Closed);

    private long _index;
    private ulong _historyLimit, _closed, _promised;
    private StrongBox<HeldHistory> _held = new();
    private ClosePromise? _promise;         // under the gate: one whose index is not applied yet

    /// <summary>Highest index whose entry is in the engine.</summary>
    public LogIndex Index => new(Interlocked.Read(ref _index));

    /// <summary>The term of that entry. For the apply loop, and under the gate.</summary>
    public Term Term { get; private set; }

    /// <summary>What holds on history keep here. Under the gate, and for the apply loop.</summary>
    public HeldHistory Held
    {
        get => Volatile.Read(ref _held).Value;
        private set => Volatile.Write(ref _held, new StrongBox<HeldHistory>(value));
    }

    /// <summary>Delete marks above it are there (R55).</summary>
    public Timestamp DeletesLimit => Held.DeletesLimitAt(HistoryLimit);

    /// <summary>Reads below it fail (R28).</summary>
    /// <remarks>Every read asks, so no interlocked read: that would take the cache line from all other readers.</remarks>
    public Timestamp HistoryLimit => new(Volatile.Read(ref _historyLimit));

    /// <summary>The closed timestamp (R13): no write at or below it comes in an entry that is not applied here.</summary>
    public Timestamp Closed => new(Math.Max(Interlocked.Read(ref _closed), Interlocked.Read(ref _promised)));

    /// <summary>Reads what an engine's content covers; all zero in a new one.</summary>
    public static ReplicaStateRecord ReadRecord(IStorageEngine engine)
    {
        VersionBuffer value = VersionBuffer.Rent();
        try
        {
            return engine.TryGet(ReplicaStateRecord.Key, value) ? ReplicaStateRecord.Read(value.Written) : default;
        }
        finally
        {
            VersionBuffer.Return(value);
        }
    }

    /// <summary>Reads what holds on history keep in an engine.</summary>
    public static HeldHistory ReadHeld(IStorageEngine engine)
    {
        VersionBuffer value = VersionBuffer.Rent();
        try
        {
            return engine.TryGet(HeldHistory.Key, value) ? HeldHistory.Read(value.Written) : default;
        }
        finally
        {
            VersionBuffer.Return(value);
        }
    }

    /// <summary>Begins with what an engine says that was just opened. Nobody reads through the replica meanwhile.</summary>
    public void Load(ReplicaStateRecord state, HeldHistory held)
    {
        Held = held;
        _index = state.AppliedIndex.Value;
        Term = state.AppliedTerm;
        _historyLimit = state.HistoryLimit.Value;
        _closed = state.Closed.Value;
    }

    /// <summary>
    /// Before the engine has the batch that says so: a compaction may act on it at once, and no read may miss what that drops (R28).
    /// </summary>
    public void RaiseHistoryLimit(Timestamp limit, HeldHistory held)
    {
        Held = held;
        Interlocked.Exchange(ref _historyLimit, limit.Value);
    }

    /// <summary>The engine has the entries up to an index.</summary>
    public void AdvanceLocked(LogIndex index, Term term)
    {
        Invariant.Check(index >= Index);
        Interlocked.Exchange(ref _index, index.Value);
        Term = term;
    }

    /// <summary>An entry closed a timestamp; it counts once that entry and all before it are applied.</summary>
    public void Close(Timestamp closed) => Interlocked.Exchange(ref _closed, closed.Value);

    /// <summary>Takes down a leader's promise that no write at or below a timestamp comes behind an index of the log.</summary>
    public void NotePromiseLocked(LogIndex index, Timestamp closed)
    {
        TakePromiseLocked();

        // One at a time: those of a later index would keep a replica that is always a little behind from ever reaching one.
        if (_promise is not null || closed <= Closed)
            return;
        _promise = new ClosePromise(index, closed);
        TakePromiseLocked();
    }

    /// <summary>A promise counts once its index is applied.</summary>
    public void TakePromiseLocked()
    {
        if (_promise is not { } promise || promise.Index > Index)
            return;
        _promise = null;
        Interlocked.Exchange(ref _promised, Math.Max(_promised, promise.Closed.Value));
    }
}
