using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions;

/// <summary>A transaction's write buffer, which stays on the client until the commit and supports savepoints. Not thread-safe.</summary>
/// <remarks>
/// A savepoint is a version of a persistent map, so an unreferenced savepoint costs nothing. The rows of a SQL transaction go to its
/// <see cref="Journal"/>, and enter that map only when <see cref="Current"/> is read. Several threads may read while none writes.
/// </remarks>
internal sealed class TransactionWrites(Limits limits)
{
    private const int RecentSavepointsMax = 8;

    // Most statements set a savepoint, and few roll back. So a savepoint leaves this many writes unordered, which a rollback orders again.
    private const int UnorderedMax = 64;

    // Guards the ordering of the journal's writes, which any reader may begin. Lookups of single keys then do not use _writes.
    private readonly Lock _ordering = new();
    private SortedMapEditor? _writes;
    private int _orderedCount;                          // how many of the journal's writes are in _writes
    private SortedMap? _current = SortedMap.Empty;      // null after a write, until Current is read again
    private long _savepointCount;

    // The savepoints that rollbacks have invalidated, as sorted, disjoint number ranges (After, Last].
    private List<(long After, long Last)>? _passed;

    // The time to live, in milliseconds, of each value that expires, keyed by the identity of the value's array.
    private Dictionary<byte[], long>? _lives;

    // With a journal, the buffered writes that are never staged. They are in _writes too.
    private SortedMapEditor? _unstageable;

    // Once writes are staged, savepoints no longer keep the buffer, or those that are never released would keep all of them in memory.
    // Only the latest ones, to which most rollbacks go, have it here.
    private List<(long Number, Ordered? Writes)>? _recent;
    private Dictionary<byte[], RecalledWrite>? _recalled;
    private long _stagedCount, _recalledBytes, _deleteCount;
    private ScanHeads? _heads;

    /// <summary>The number of writes, including those that were staged. A key that is staged twice counts twice.</summary>
    public int Count => (int)Math.Min(int.MaxValue, BufferedCount + _stagedCount);

    public int BufferedCount => (Unlogged?.Count ?? 0) + (Journal?.KeyCount ?? 0);

    /// <summary>The buffered writes that may be staged (R84), or null if the transaction keeps all its writes in memory.</summary>
    public WriteJournal? Journal { get; set; }

    /// <summary>The staged writes, or null if there are none. They are older than all buffered ones.</summary>
    public StagedView? Staged { get; private set; }

    /// <summary>The staged writes that have been read back since the last staging.</summary>
    public IReadOnlyDictionary<byte[], RecalledWrite> Recalled => _recalled ??= new(KeyComparer.Instance);

    /// <summary>The estimated memory that staging would free.</summary>
    public long StageableBytes => (Journal?.MemoryBytes ?? 0) + _recalledBytes;

    /// <summary>An immutable view of all writes so far.</summary>
    public OwnWrites View => new(Current, Staged);

    /// <summary>Lets scans skip what the transaction has deleted, or is null while that is little.</summary>
    public ScanHeads? Heads =>
        _deleteCount < ScanHeads.DeletesMin ? null : LazyInitializer.EnsureInitialized(ref _heads, static () => new());

    /// <summary>The number of the last savepoint.</summary>
    public int SavepointCount => checked((int)_savepointCount);

    /// <summary>The savepoint of the running statement, if an error of that statement ends the transaction (R155).</summary>
    public int? StatementSavepoint { get; set; }

    /// <summary>The total size of the buffered keys and values.</summary>
    public long Bytes => (Unlogged?.Bytes ?? 0) + (Journal?.Bytes ?? 0);

    /// <summary>The number of writes so far. A rollback does not lower it.</summary>
    public long PutCount { get; private set; }

    /// <summary>An immutable snapshot of the buffered writes, in which a null value is a delete.</summary>
    public SortedMap Current => Volatile.Read(ref _current) ?? Order();

    /// <summary>The written keys, in key order.</summary>
    public byte[][] Keys => BufferedCount == 0 ? [] : Array.ConvertAll(Current.ToArray(), static write => write.Key);

    // The buffered writes that are not in the journal.
    private SortedMapEditor? Unlogged => Journal is null ? _writes : _unstageable;

    public bool Contains(ReadOnlySpan<byte> key) => TryGet(key, out _);

    public bool IsBuffered(ReadOnlySpan<byte> key) => TryGetBuffered(key, out _);

    /// <summary>Whether the key is written, or may be staged without having been recalled.</summary>
    public bool MayContain(ReadOnlySpan<byte> key) => Contains(key) || Staged?.Covers(key) == true;

    /// <summary>Whether a key of the range is written, or may be staged.</summary>
    /// <remarks>A large statement asks before each batch, so this does not put the journal in order.</remarks>
    public bool MayContain(KeyRange range)
    {
        lock (_ordering)
        {
            for (int i = (Journal?.Count ?? 0) - 1; i >= _orderedCount; i--)
            {
                if (range.Contains(Journal!.Entries[i].Key))
                    return true;
            }

            return _writes?.HasAny(range) == true || Staged?.Overlaps(range) == true;
        }
    }

    /// <summary>Looks up the buffered or recalled write of a key. A null value means that the key was deleted.</summary>
    /// <remarks>Locking a key recalls its staged write, so the answer is exact for the keys of the batch that is being written.</remarks>
    public bool TryGet(ReadOnlySpan<byte> key, out byte[]? value)
    {
        if (TryGetBuffered(key, out value))
            return true;
        if (_recalled is null || !_recalled.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out RecalledWrite recalled))
            return false;
        value = recalled.Value;
        return true;
    }

    private bool TryGetBuffered(ReadOnlySpan<byte> key, out byte[]? value)
    {
        value = null;
        return Journal is not null && WriteJournal.IsStageable(key) ? Journal.TryGet(key, out value)
            : Unlogged is { } writes && writes.TryGet(key, out value);
    }

    private SortedMap Order()
    {
        lock (_ordering)
        {
            if (_current is { } ordered)
                return ordered;
            _writes ??= new SortedMapEditor(SortedMap.Empty);
            Journal?.CopyTo(_writes, _orderedCount);
            _orderedCount = Journal?.Count ?? 0;
            Volatile.Write(ref _current, ordered = _writes.ToMap());
            return ordered;
        }
    }

    /// <summary>Buffers a write.</summary>
    /// <param name="key">The key, which the buffer takes ownership of.</param>
    /// <param name="value">The value, which the buffer takes ownership of, or null for a delete.</param>
    /// <param name="lifeMilliseconds">The value's time to live, or 0 for no expiry.</param>
    /// <exception cref="LimitExceededException">The buffer would exceed its size limit. This write was not added.</exception>
    public void Put(byte[] key, byte[]? value, long lifeMilliseconds)
    {
        long total = (Unlogged?.Bytes ?? 0) + key.Length + (value?.Length ?? 0);
        bool isStageable = Journal is not null && WriteJournal.IsStageable(key);
        if (total > limits.TransactionBytesMax && TryGet(key, out byte[]? old))
            total -= key.Length + (old?.Length ?? 0);
        if (total > limits.TransactionBytesMax && !isStageable)
        {
            throw new LimitExceededException(nameof(Limits.TransactionBytesMax), limits.TransactionBytesMax, total,
                $"With key {ByteOrder.Show(key)} the transaction would write {total:N0} bytes of keys and values, over the limit of "
                + $"{limits.TransactionBytesMax:N0} (Limits.TransactionBytesMax). It goes on without this write.");
        }

        value = lifeMilliseconds == 0 ? value : CopyWithLife(value!, lifeMilliseconds);
        if (isStageable)
            Journal!.Add(key, value, SavepointCount);
        else
            (_writes ??= new SortedMapEditor(SortedMap.Empty)).Put(key, value);
        if (!isStageable && Journal is not null)
            (_unstageable ??= new SortedMapEditor(SortedMap.Empty)).Put(key, value);
        _current = null;
        PutCount++;
        _deleteCount += value is null ? 1 : 0;
        _heads?.Put(key, value);
    }

    // The value gets its own array, even if it is empty, so that a rollback to a savepoint restores its time to live along with it.
    private byte[] CopyWithLife(byte[] value, long lifeMilliseconds)
    {
        byte[] copy = new byte[value.Length];
        value.CopyTo(copy, 0);
        (_lives ??= new(ReferenceEqualityComparer.Instance)).Add(copy, lifeMilliseconds);
        return copy;
    }

    /// <summary>Returns all writes in key order, in the form that shards accept.</summary>
    public KeyWrite[] ToArray()
    {
        KeyWrite[] writes = new KeyWrite[BufferedCount];
        if (_writes is null && Journal is { Count: > 0 } journal)
            CopyTo(journal, writes);
        else if (Current.Root is { } root)
            CopyTo(root, writes);
        return writes;
    }

    // Nothing has needed the sorted map yet, so the commit does not build it.
    private void CopyTo(WriteJournal journal, KeyWrite[] target)
    {
        int last = -1;
        foreach (int at in journal.InKeyOrder())
        {
            (byte[] key, byte[]? value, _, _) = journal.Entries[at];
            last += last >= 0 && target[last].Key.Span.SequenceEqual(key) ? 0 : 1;
            target[last] = WriteOf(key, value);
        }

        Invariant.Check(last == target.Length - 1);
    }

    private KeyWrite WriteOf(byte[] key, byte[]? value) =>
        value is null ? new KeyWrite(key, Value: null) : new KeyWrite(key, value) { LifeMilliseconds = LifeOf(value) };

    // Returns the unused rest of the target.
    private Span<KeyWrite> CopyTo(SortedMapNode node, Span<KeyWrite> target)
    {
        if (node is SortedMapInner inner)
        {
            foreach (SortedMapNode child in inner.Children.AsSpan(0, node.Count))
                target = CopyTo(child, target);
            return target;
        }

        SortedMapEntry[] entries = ((SortedMapLeaf)node).Entries;
        for (int i = 0; i < node.Count; i++)
            target[i] = WriteOf(entries[i].Key, entries[i].Value);
        return target[node.Count..];
    }

    /// <summary>Sets a savepoint at the current writes.</summary>
    public Savepoint SetSavepoint()
    {
        _savepointCount++;
        if (_recent?.Count == RecentSavepointsMax)
            _recent.RemoveAt(0);
        Ordered writes = OrderMost();
        _recent?.Add((_savepointCount, writes));
        return new(Staged is null ? writes : null, _savepointCount, Staged, _unstageable?.ToMap() ?? SortedMap.Empty);
    }

    private Ordered OrderMost()
    {
        lock (_ordering)
        {
            return (Journal?.Count ?? 0) - _orderedCount is > 0 and <= UnorderedMax and int left
                ? new(_writes?.ToMap() ?? SortedMap.Empty, left) : new(Current, Left: 0);
        }
    }

    /// <summary>Discards the writes made since a savepoint.</summary>
    /// <returns>False if the savepoint is gone, because the transaction has rolled back to an earlier one.</returns>
    public bool TryRollbackTo(Savepoint savepoint)
    {
        _passed ??= [];
        int kept = _passed.FindLastIndex(passed => passed.After < savepoint.Number) + 1;
        if (kept > 0 && savepoint.Number <= _passed[kept - 1].Last)
            return false;
        _passed.RemoveRange(kept, _passed.Count - kept);
        _passed.Add((savepoint.Number, _savepointCount));
        _heads?.Clear();
        Journal?.RollbackTo(savepoint.Number);
        _unstageable?.Reset(savepoint.Unstageable);

        // Without the map of that moment, the journal is put in order again when that is needed.
        int count = Journal?.Count ?? 0;
        Ordered? known =
            savepoint.Staged == Staged ? savepoint.Writes ?? _recent?.Find(each => each.Number == savepoint.Number).Writes : null;
        (SortedMap map, int left) = known ?? new(savepoint.Unstageable, count);
        _writes?.Reset(map);
        (_current, _orderedCount) = (left == 0 ? map : null, count - left);
        return true;
    }

    /// <summary>Returns the time to live of a buffered value in milliseconds, or 0 if it never expires.</summary>
    public long LifeOf(byte[]? value) => value is null ? 0 : _lives?.GetValueOrDefault(value) ?? 0;

    /// <summary>Drops the buffered writes that have just been staged, and the recalled ones.</summary>
    public void ReplaceWith(StagedView? staged, int keyCount)
    {
        (_current, _orderedCount) = (_unstageable?.ToMap() ?? SortedMap.Empty, 0);
        _writes?.Reset(_current);
        _recent = [];
        (Staged, _recalled, _recalledBytes) = (staged, null, 0);
        _stagedCount += keyCount;
        for (int i = 0; _lives is not null && i < Journal!.Count; i++)
        {
            if (Journal.Entries[i].Value is { } value)
                _lives.Remove(value);
        }

        Journal!.Clear();
    }

    public void Recall(byte[] key, RecalledWrite write)
    {
        (_recalled ??= new(KeyComparer.Instance)).Add(key, write);
        _recalledBytes += TransactionMemory.OfWrites(1, key.Length + (write.Value?.Length ?? 0));
    }

    /// <summary>Drops the recalled writes after a sequence number, because they were rolled back.</summary>
    public void ForgetRecalled(ulong after)
    {
        foreach ((byte[] key, RecalledWrite write) in _recalled ?? [])
        {
            if (write.Sequence > after)
                _recalled!.Remove(key);
        }
    }

    public void Clear()
    {
        (_writes, _current, _recalled, Journal, _unstageable, _recent) = (null, SortedMap.Empty, null, null, null, null);
        (_stagedCount, _orderedCount) = (0, 0);
    }

    /// <summary>The buffered writes at a savepoint. <paramref name="Number"/> rises from one savepoint to the next.</summary>
    public sealed record Savepoint(Ordered? Writes, long Number, StagedView? Staged, SortedMap Unstageable);

    /// <summary>All buffered writes in key order, except the last <paramref name="Left"/> of the journal.</summary>
    public readonly record struct Ordered(SortedMap Map, int Left);
}
