using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>
/// The replica's locks, without their values, kept in memory beside the space of locks (section B): a key without a lock pays for one look
/// into a table.
/// </summary>
/// <remarks>
/// A lock is in the table before the engine has it, and leaves it after the engine has lost it. So who finds none in the table and
/// <i>then</i> reads the engine reads either no lock, or one that came after the look; and a lock that comes later has an M above every
/// read that was registered before (R06, R07). Who finds one reads the space of locks in the same snapshot as the versions.
/// Threads: changed by the apply loop alone, read by any.
/// </remarks>
internal sealed class ReplicaLocks
{
    private const int StackKeyBytes = 512;

    // From so many on it pays to look for neighbours among the locks that end, and to take them out of the order together.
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

    // The lock that was added last in this batch, and its entry in the order: locks of one prewrite share what is the same in all of them.
    private (HeldLock Held, byte[] Lowest)? _last;

    public ReplicaLocks(TimeProvider timeProvider, TaskCreationOptions continuations)
    {
        _timeProvider = timeProvider;
        _continuations = continuations;
    }

    /// <summary>No key is locked.</summary>
    public bool IsEmpty => Volatile.Read(ref _count) == 0;

    /// <summary>
    /// The locked keys in order, for <see cref="LockCursor"/>: taken before the engine's snapshot, it has every lock that a read as of any
    /// registered moment may meet there.
    /// </summary>
    public SortedMap Ordered => Volatile.Read(ref _ordered);

    /// <summary>
    /// Rises before the engine gets a change of locks and after it has it: the same before and after a look at all of them means that the
    /// look saw all.
    /// </summary>
    public long Changes => Volatile.Read(ref _changes);

    /// <summary>Fills it from an engine that was just opened, but for what the shard hides.</summary>
    public void Load(IStorageEngine engine, ShardShape shape)
    {
        List<HeldLock> gone = [.. _byKey.All()];
        _byKey.Clear();
        _removed.Clear();
        _replaced.Clear();
        _order.Reset(SortedMap.Empty);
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

    /// <summary>After a split: locks that went with their keys are no locks here any more, and hold nothing back (R13, R28).</summary>
    /// <param name="shape">What is left.</param>
    /// <param name="gone">Gets them; who waits for them looks again.</param>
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

    /// <summary>Before the engine gets a batch that touches locks.</summary>
    public void Prepare(ReadOnlySpan<byte> encodedBatch, ShardShape shape)
    {
        Span<byte> stack = stackalloc byte[StackKeyBytes];
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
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

    /// <summary>After the engine got what was prepared.</summary>
    /// <param name="gone">Gets the locks that are no more; who waits for them is woken by the caller.</param>
    public void Settle(List<HeldLock> gone)
    {
        if (!_prepared)
            return;
        _prepared = false;
        int first = gone.Count;
        foreach (HeldLock held in _removed)
        {
            // Where a later entry has locked the key again, that lock stays.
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
        foreach (KeyWrite write in resolution.Writes)
        {
            if (TryGet(write.Key.Span, out HeldLock? held) && held.Lock.Transaction == resolution.Id)
                return true;
        }

        return false;
    }

    /// <summary>The locks that were here before a moment of the node's clock.</summary>
    public IReadOnlyList<HeldLock> SeenBefore(long moment)
    {
        if (IsEmpty)
            return [];
        List<HeldLock> old = [];
        foreach (HeldLock held in _byKey.All())
        {
            if (held.Seen < moment)
                old.Add(held);
        }

        return old;
    }

    /// <summary>All locks now, in no order.</summary>
    public IEnumerable<HeldLock> All => _byKey.All();

    /// <summary>The lowest M of a lock; <see cref="Timestamp.Max"/>: none.</summary>
    public Timestamp LowestMinimumCommit()
    {
        Timestamp lowest = Timestamp.Max;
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

        // A prewrite ends the lock of a committed transaction and puts its own in its place. Until the engine has that, the old one is
        // still there.
        HeldLock? replaced = _byKey.Find(userKey);
        HeldLock added = new(
            userKey, record, last?.Seen ?? _timeProvider.GetTimestamp(), replaced?.Lowest ?? Timestamp.Max, _continuations);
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
                $"An engine key among the locks is none: {Convert.ToHexString(engineKey[..Math.Min(engineKey.Length, 32)])}.");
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

/// <summary>A lock of an undecided transaction as a replica keeps it in memory.</summary>
/// <param name="key">The locked user key.</param>
/// <param name="record">The lock, without its value.</param>
/// <param name="seen">When this replica got it, on its own clock.</param>
/// <param name="predecessor">The lowest M of a lock of the key that the engine may still have in its place; <see cref="Timestamp.Max"/>:
/// none.</param>
/// <param name="continuations">How who waits for it is woken.</param>
internal sealed class HeldLock(byte[] key, LockRecord record, long seen, Timestamp predecessor, TaskCreationOptions continuations)
{
    private static readonly TaskCompletionSource s_gone = Completed();

    private ulong _predecessor = predecessor.Value;
    private TaskCompletionSource? _changed;
    private ulong _resolvedAt;

    public byte[] Key => key;

    /// <summary>
    /// From here on a read has to look at the space of locks: M, or that of the lock which the engine may still have in its place.
    /// </summary>
    public Timestamp Lowest => Timestamp.Earlier(record.MinimumCommit, new(Volatile.Read(ref _predecessor)));

    /// <summary>The engine has this one.</summary>
    public void EndPredecessor() => Volatile.Write(ref _predecessor, Timestamp.Max.Value);

    /// <summary>
    /// C of its transaction, once the decision is durable at the primary (R15): its end is all that is left. Zero: not known.
    /// </summary>
    public Timestamp ResolvedAt
    {
        get => new(Volatile.Read(ref _resolvedAt));
        set => Volatile.Write(ref _resolvedAt, value.Value);
    }

    /// <summary>Somebody waits for it.</summary>
    public bool IsAwaited => Volatile.Read(ref _changed) is not null;

    public LockRecord Lock => record;

    public long Seen => seen;

    /// <summary>Completes when the lock is gone, or more is known of its transaction.</summary>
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

    /// <summary>More is known of the transaction: who waits looks again.</summary>
    public void Wake()
    {
        // A full fence, so that a waiter who comes after this look sees what has become known.
        if (Interlocked.CompareExchange(ref _changed, null, null) is not { } changed || changed == s_gone)
            return;
        Interlocked.CompareExchange(ref _changed, null, changed);
        changed.TrySetResult();
    }

    /// <summary>The lock is gone: who waits, or will, looks again.</summary>
    public void Complete() => Interlocked.Exchange(ref _changed, s_gone)?.TrySetResult();

    private static TaskCompletionSource Completed()
    {
        TaskCompletionSource completed = new();
        completed.SetResult();
        return completed;
    }
}
