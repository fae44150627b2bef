using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Storage;

namespace ShardForge.Replication.Locks;

/// <summary>
/// An in-memory index of a replica's prewrite locks, without their values, so that checking an unlocked key costs one hash lookup instead
/// of an engine read.
/// </summary>
/// <remarks>
/// <para>A lock enters this table before the engine has it, and leaves only after the engine has dropped it. Readers must therefore check
/// the table first and read the engine <i>afterwards</i>. A reader that finds no lock can miss only one that arrived later, whose minimum
/// commit timestamp is above every read registered before it (R06, R07). A reader that finds a lock reads it from the same engine snapshot
/// as the versions.</para>
/// <para>Only the apply loop changes the table; any thread reads.</para>
/// </remarks>
internal sealed class ReplicaLocks
{
    private const int StackKeyBytes = 512;

    // When at least this many locks end together, it pays to remove adjacent keys from the sorted map as ranges.
    private const int ManyLocks = 32;

    private readonly LockIndex _byKey = new();
    private readonly List<HeldLock> _removed = [];
    private readonly List<(HeldLock Old, HeldLock New)> _replaced = [];
    private readonly TimeProvider _timeProvider;
    private readonly TaskCreationOptions _continuations;
    private readonly SortedMapEditor _order = new(SortedMap.Empty);
    private SortedMap _ordered = SortedMap.Empty;
    private int _count;
    private long _changes;
    private bool _prepared;

    // The lock added last in this batch and its sorted-map value, which the other locks of the same prewrite can share.
    private (HeldLock Held, byte[] Lowest)? _last;

    public ReplicaLocks(TimeProvider timeProvider, TaskCreationOptions continuations)
    {
        _timeProvider = timeProvider;
        _continuations = continuations;
    }

    /// <summary>The transactions with staged writes. Those writes are not in this table, but may count as locks too.</summary>
    public StagedTransactions Staged { get; } = new();

    /// <summary>Whether no key is locked.</summary>
    public bool IsEmpty => Volatile.Read(ref _count) == 0;

    /// <inheritdoc cref="LockIndex.Bytes"/>
    public long Bytes => _byKey.Bytes;

    /// <summary>
    /// The locked keys in order, for <see cref="LockCursor"/>. If fetched before the engine snapshot, the map has every lock that a
    /// registered read can meet in that snapshot.
    /// </summary>
    public SortedMap Ordered => Volatile.Read(ref _ordered);

    /// <summary>
    /// A counter that rises before and after the engine gets a change of locks. If it is equal before and after an enumeration, that
    /// enumeration saw all locks.
    /// </summary>
    public long Changes => Volatile.Read(ref _changes);

    /// <summary>Loads the table from a newly opened engine, skipping keys that a split has moved away.</summary>
    public void Load(IStorageEngine engine, ShardShape shape)
    {
        List<HeldLock> gone = [.. _byKey.All()];
        _byKey.Clear();
        _removed.Clear();
        _replaced.Clear();
        _order.Reset(SortedMap.Empty);
        Staged.Load(engine);
        using (SpaceCursor iterator = new(engine, KeySpace.Lock))
        {
            while (iterator.MoveNext())
            {
                if (!shape.HidesEngineKey(iterator.Key))
                    Add(iterator.Key, iterator.Value);
            }
        }

        Publish();
        foreach (HeldLock held in gone)
            held.Complete();
    }

    /// <summary>
    /// Drops the locks whose keys a split has moved away, so that they no longer hold back feeds or the history limit (R13, R28).
    /// </summary>
    /// <param name="shape">The shard's remaining range.</param>
    /// <param name="gone">Receives the dropped locks, whose waiters the caller wakes.</param>
    public void Restrict(ShardShape shape, List<HeldLock> gone)
    {
        foreach (HeldLock held in _byKey.All().ToArray())
        {
            if (!shape.Hides(held.Key) || !_byKey.Remove(held))
                continue;
            _order.Remove(held.Key);
            gone.Add(held);
        }

        Publish();
    }

    /// <summary>Adds a batch's new locks and records its removals. Call this before the batch is written to the engine.</summary>
    public void Prepare(ReadOnlySpan<byte> encodedBatch, ShardShape shape)
    {
        Span<byte> stack = stackalloc byte[StackKeyBytes];
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (StagedTransaction.IsRecordKey(reader.Key))
                Staged.Prepare(reader.Key, reader.Kind == StorageOperationKind.Put ? reader.Value : default);
            if (MvccKey.SpaceOf(reader.Key) != KeySpace.Lock || shape.HidesEngineKey(reader.Key))
                continue;
            if (reader.Kind == StorageOperationKind.Put)
                Add(reader.Key, reader.Value);
            else if (_byKey.Find(UserKeyOf(reader.Key, stack)) is { } held)
                _removed.Add(held);
        }

        _prepared = true;
        Publish();
    }

    /// <summary>Carries out the recorded removals. Call this after the batch is written to the engine.</summary>
    /// <param name="gone">Receives the removed locks, whose waiters the caller wakes.</param>
    public void Settle(List<HeldLock> gone)
    {
        if (!_prepared)
            return;
        _prepared = false;
        Staged.Settle();
        int first = gone.Count;
        foreach (HeldLock held in _removed)
        {
            // If a later entry has locked the key again, the new lock stays.
            if (_byKey.Remove(held))
                gone.Add(held);
        }

        RemoveFromOrder(CollectionsMarshal.AsSpan(gone)[first..]);
        foreach ((HeldLock old, HeldLock own) in _replaced)
        {
            own.EndPredecessor();
            gone.Add(old);
        }

        _replaced.Clear();
        _removed.Clear();
        Publish();
    }

    public bool TryGet(ReadOnlySpan<byte> userKey, [NotNullWhen(true)] out HeldLock? held)
    {
        held = IsEmpty ? null : _byKey.Find(userKey);
        return held is not null;
    }

    /// <summary>Whether a transaction has a lock on any of a resolution's keys.</summary>
    public bool HoldsAny(WriteRequest resolution)
    {
        for (int i = 0; i < resolution.Writes.Length; i++)
        {
            if (TryGet(resolution.Writes.KeyAt(i), out HeldLock? held) && held.Lock.Transaction == resolution.Id)
                return true;
        }

        return false;
    }

    /// <summary>Returns the locks that this replica got before a time on the node's monotonic clock.</summary>
    public IReadOnlyList<HeldLock> SeenBefore(long moment) => IsEmpty ? [] : [.. All.Where(held => held.Seen < moment)];

    /// <summary>All current locks, in no particular order.</summary>
    public IEnumerable<HeldLock> All => _byKey.All();

    /// <summary>Returns the lowest minimum commit timestamp of any lock, or <see cref="Timestamp.Max"/> if there is no lock.</summary>
    /// <param name="withCommitted">Whether staged writes count that have committed, and only wait to be published.</param>
    public Timestamp LowestMinimumCommit(bool withCommitted = true)
    {
        Timestamp lowest = Staged.LowestCommit(withCommitted);
        if (!IsEmpty)
        {
            foreach (HeldLock held in _byKey.All())
                lowest = Timestamp.Earlier(lowest, held.Lowest);
        }

        return lowest;
    }

    private void Add(ReadOnlySpan<byte> engineKey, ReadOnlySpan<byte> value)
    {
        byte[] userKey = UserKeyOf(engineKey, stackalloc byte[StackKeyBytes]).ToArray();
        HeldLock? last = _last?.Held;
        LockRecord record = last is not null && LockView.Read(value).IsDescribedBy(last.Lock)
            ? last.Lock
            : LockRecord.Decode(value, withValue: false);

        // A prewrite can resolve a committed transaction's lock and replace it in one entry. The engine has the old lock until that entry
        // is written.
        HeldLock? replaced = _byKey.Find(userKey);
        HeldLock added = new(
            userKey, record, last?.Seen ?? _timeProvider.GetTimestamp(), replaced?.Lowest ?? Timestamp.Max, _continuations)
        { Bytes = engineKey.Length + value.Length };
        if (replaced is not null)
            _replaced.Add((replaced, added));
        byte[] lowest = last?.Lowest == added.Lowest ? _last!.Value.Lowest : LockCursor.EncodeLowest(added.Lowest);
        _byKey.Put(added);
        _order.Put(userKey, lowest);
        _last = (added, lowest);
    }

    private void RemoveFromOrder(ReadOnlySpan<HeldLock> gone)
    {
        if (_byKey.Count == 0)
        {
            _order.Reset(SortedMap.Empty);
            return;
        }

        SortedMapCursor? before = gone.Length >= ManyLocks ? _ordered.GetCursor() : null;
        for (int at = 0; at < gone.Length; at++)
        {
            byte[] first = gone[at].Key;
            if (before is not null && before.ToFirstAtOrAfter(first))
            {
                while (at + 1 < gone.Length && before.ToNext() && before.Key.AsSpan().SequenceEqual(gone[at + 1].Key))
                    at++;
            }

            if (first != gone[at].Key)
                _order.RemoveRange(first, gone[at].Key);
            _order.Remove(gone[at].Key);
        }
    }

    private static Span<byte> UserKeyOf(scoped ReadOnlySpan<byte> engineKey, Span<byte> stack)
    {
        Span<byte> userKey = engineKey.Length <= stack.Length ? stack : new byte[engineKey.Length];
        return MvccKey.TryReadUserKey(engineKey, KeySpace.Lock, userKey, out int length, out _)
            ? userKey[..length]
            : throw new InvalidDataException(
                $"The replica is corrupt. Invalid lock key: {Convert.ToHexString(engineKey[..Math.Min(engineKey.Length, 32)])}.");
    }

    private void Publish()
    {
        Invariant.Require(_order.Count == _byKey.Count);
        _last = null;
        Volatile.Write(ref _ordered, _order.ToMap());
        Volatile.Write(ref _count, _order.Count);
        Interlocked.Increment(ref _changes);
    }
}

/// <summary>The in-memory form of an unresolved prewrite lock, which requests can wait on.</summary>
/// <param name="key">The locked user key.</param>
/// <param name="record">The lock, without its value.</param>
/// <param name="seen">When this replica got the lock, on its monotonic clock.</param>
/// <param name="predecessor">The minimum commit timestamp of a replaced lock that the engine may still have, or
/// <see cref="Timestamp.Max"/>.</param>
/// <param name="continuations">How waiters are woken.</param>
internal sealed class HeldLock(byte[] key, LockRecord record, long seen, Timestamp predecessor, TaskCreationOptions continuations)
{
    private static readonly TaskCompletionSource s_gone = Completed();

    private ulong _predecessor = predecessor.Value;
    private TaskCompletionSource? _changed;
    private ulong _resolvedAt;

    public byte[] Key => key;

    /// <summary>The size of the lock in the engine, with its value.</summary>
    public int Bytes { get; init; }

    /// <summary>
    /// Reads at or above this timestamp must check the engine's lock. It is the minimum commit timestamp of this lock or its predecessor.
    /// </summary>
    public Timestamp Lowest => Timestamp.Earlier(record.MinimumCommit, new(Volatile.Read(ref _predecessor)));

    /// <summary>Records that the engine now has this lock instead of its predecessor.</summary>
    public void EndPredecessor() => Volatile.Write(ref _predecessor, Timestamp.Max.Value);

    /// <summary>
    /// The transaction's commit timestamp once its decision is known to be durable (R15), so that any write may resolve the lock. Otherwise
    /// zero.
    /// </summary>
    public Timestamp ResolvedAt
    {
        get => new(Volatile.Read(ref _resolvedAt));
        set => Volatile.Write(ref _resolvedAt, value.Value);
    }

    /// <summary>Whether a request is waiting for this lock.</summary>
    public bool IsAwaited => Volatile.Read(ref _changed) is not null;

    public LockRecord Lock => record;

    public long Seen => seen;

    /// <summary>Completes when the lock is removed or its transaction's outcome becomes known.</summary>
    public Task Changed
    {
        get
        {
            TaskCompletionSource? changed = Volatile.Read(ref _changed);
            if (changed is null)
            {
                TaskCompletionSource created = new(continuations);
                changed = Interlocked.CompareExchange(ref _changed, created, null) ?? created;
            }

            return changed.Task;
        }
    }

    /// <summary>Wakes the waiters because more is known about the transaction.</summary>
    public void Wake()
    {
        // The exchange is a full fence, so a waiter that registers after this check sees the new information.
        if (Interlocked.CompareExchange(ref _changed, null, null) is not { } changed || changed == s_gone)
            return;
        Interlocked.CompareExchange(ref _changed, null, changed);
        changed.TrySetResult();
    }

    /// <summary>Marks the lock as removed, which wakes current waiters and lets later ones continue at once.</summary>
    public void Complete() => Interlocked.Exchange(ref _changed, s_gone)?.TrySetResult();

    private static TaskCompletionSource Completed()
    {
        TaskCompletionSource completed = new();
        completed.SetResult();
        return completed;
    }
}
