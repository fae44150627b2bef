using System.Diagnostics;
using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>A replica's applied index, and the two bounds that it sets for reads: the history limit and the closed timestamp.</summary>
/// <remarks>
/// <para>The engine stores this state in one <see cref="ReplicaStateRecord"/>, written atomically with the entries that it covers. Only
/// closed timestamps that a leader promised outside the log are not stored.</para>
/// <para>Threads: the apply loop writes, holding the replica's gate for members named <c>…Locked</c>; any thread reads.</para>
/// </remarks>
internal sealed class AppliedState
{
    private sealed record ClosePromise(LogIndex Index, Timestamp Closed);

    private static readonly TimeSpan s_readersStay = TimeSpan.FromSeconds(1);

    private long _index, _promisedAt;
    private ulong _historyLimit, _closed, _promised;
    private StrongBox<HeldHistory> _held = new();
    private ClosePromise? _promise;         // a promise whose index is not applied yet; guarded by the gate

    /// <summary>The highest log index whose entry is in the engine.</summary>
    public LogIndex Index => new(Interlocked.Read(ref _index));

    /// <summary>The term of the last applied entry. Read it in the apply loop or under the gate.</summary>
    public Term Term { get; private set; }

    /// <summary>The holds on history that this shard has confirmed.</summary>
    public HeldHistory Held
    {
        get => Volatile.Read(ref _held).Value;
        private set => Volatile.Write(ref _held, new StrongBox<HeldHistory>(value));
    }

    /// <summary>The timestamp above which no tombstone has been collected (R55).</summary>
    public Timestamp TombstoneLimit => Held.TombstoneLimitAt(HistoryLimit);

    /// <summary>The history limit: reads below it fail (R28).</summary>
    /// <remarks>Every read checks this. An interlocked read would take the cache line away from all other readers.</remarks>
    public Timestamp HistoryLimit => new(Volatile.Read(ref _historyLimit));

    /// <summary>The closed timestamp (R13): no entry that is still unapplied here contains a new write at or below it.</summary>
    public Timestamp Closed => new(Math.Max(Volatile.Read(ref _closed), Volatile.Read(ref _promised)));

    /// <summary>Whether a promise has been noted lately, which only readers on this follower ask for.</summary>
    public bool HasReaders => Volatile.Read(ref _promisedAt) is not 0 and long at && Stopwatch.GetElapsedTime(at) < s_readersStay;

    /// <summary>Whether a read at a timestamp is final here. Zero stands for no timestamp, and is never closed.</summary>
    public bool HasClosed(Timestamp readAt) => !readAt.IsZero && readAt <= Closed;

    /// <summary>Reads the state record from an engine. In a new engine, all its fields are zero.</summary>
    public static ReplicaStateRecord ReadRecord(IStorageEngine engine)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        return engine.TryGet(ReplicaStateRecord.Key, value) ? ReplicaStateRecord.Read(value.Written) : default;
    }

    /// <summary>Reads the confirmed holds on history from an engine.</summary>
    public static HeldHistory ReadHeld(IStorageEngine engine)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        return engine.TryGet(HeldHistory.Key, value) ? HeldHistory.Read(value.Written) : default;
    }

    /// <summary>Initializes the state from a newly opened engine. No reads may run on the replica meanwhile.</summary>
    public void Load(ReplicaStateRecord state, HeldHistory held)
    {
        Held = held;
        _index = state.AppliedIndex.Value;
        Term = state.AppliedTerm;
        _historyLimit = state.HistoryLimit.Value;
        _closed = state.Closed.Value;
    }

    /// <summary>
    /// Raises the history limit. Call this before the engine gets the new limit, because a compaction may act on it at once, and reads of
    /// the dropped versions must fail (R28).
    /// </summary>
    public void RaiseHistoryLimit(Timestamp limit, HeldHistory held)
    {
        Held = held;
        Interlocked.Exchange(ref _historyLimit, limit.Value);
    }

    /// <summary>Records that the engine has all entries up to an index.</summary>
    public void AdvanceLocked(LogIndex index, Term term)
    {
        Invariant.Check(index >= Index);
        Interlocked.Exchange(ref _index, index.Value);
        Term = term;
    }

    /// <summary>Sets the closed timestamp from an entry, once that entry and all before it are applied.</summary>
    public void Close(Timestamp closed) => Interlocked.Exchange(ref _closed, closed.Value);

    /// <summary>Records a leader's promise that no entry after a log index will write at or below a timestamp.</summary>
    public void NotePromiseLocked(LogIndex index, Timestamp closed)
    {
        Volatile.Write(ref _promisedAt, Stopwatch.GetTimestamp());
        TakePromiseLocked();
        if (index <= Index)
            Interlocked.Exchange(ref _promised, Math.Max(_promised, closed.Value));

        // Keep the pending promise. If each new one replaced it, a replica that always lags a little would never reach any of them.
        if (_promise is not null || closed <= Closed)
            return;
        _promise = new ClosePromise(index, closed);
        TakePromiseLocked();
    }

    /// <summary>Adopts the pending promise if its index has been applied.</summary>
    public void TakePromiseLocked()
    {
        if (_promise is not { } promise || promise.Index > Index)
            return;
        _promise = null;
        Interlocked.Exchange(ref _promised, Math.Max(_promised, promise.Closed.Value));
    }
}
