using System.Diagnostics.CodeAnalysis;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions;

/// <summary>A transaction's write buffer, which stays on the client until the commit and supports savepoints. Not thread-safe.</summary>
/// <remarks>
/// A savepoint is a version of a persistent map, so an unreferenced savepoint costs nothing. The rows of a SQL transaction go to its
/// <see cref="Journal"/>, and are copied to that map only when <see cref="Current"/> is read. Several threads may read while none writes.
/// </remarks>
internal sealed class TransactionWrites(Limits limits)
{
    private const int RecentSavepointsMax = 8;

    // A loop of savepoints, scans and rollbacks orders so many of the earlier writes again each time.
    private const int UnorderedMax = 64;

    // Guards the ordering of the journal's writes, which any reader may begin. Lookups of single keys then do not use _writes.
    private readonly Lock _ordering = new();
    private SortedMapEditor? _writes;
    private int _orderedCount;                          // how many of the journal's writes are in _writes
    private SortedMap? _current = SortedMap.Empty;      // null after a write, until Current is read again
    private bool _hasOrdered;                           // whether a reader has needed the order of many of them
    private long _savepointCount;

    // The savepoints that rollbacks have invalidated, as sorted, disjoint number ranges (After, Last].
    private List<(long After, long Last)>? _passed;

    // The time to live, in milliseconds, of each value outside the journal that expires, keyed by the identity of the value's array.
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
    public byte[][] Keys => Journal is { Count: > 0 } ? [.. ToRun().Select(static write => write.Key.ToArray())]
        : BufferedCount == 0 ? [] : Array.ConvertAll(Current.ToArray(), static write => write.Key);

    // The buffered writes that are not in the journal.
    private SortedMapEditor? Unlogged => Journal is null ? _writes : _unstageable;

    public bool Contains(ReadOnlySpan<byte> key) =>
        IsBuffered(key) || _recalled?.GetAlternateLookup<ReadOnlySpan<byte>>().ContainsKey(key) == true;

    public bool IsBuffered(ReadOnlySpan<byte> key) => IsLogged(key) ? Journal.Contains(key) : Unlogged?.TryGet(key, out _) == true;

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
                if (range.Contains(Journal!.Entries.KeyAt(i)))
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
        if (!IsLogged(key))
            return Unlogged is { } writes && writes.TryGet(key, out value);
        if (!Journal.TryGet(key, out PackedWrite write))
            return false;
        value = write.CopyValue();
        return true;
    }

    [MemberNotNullWhen(true, nameof(Journal))]
    private bool IsLogged(ReadOnlySpan<byte> key) => Journal is not null && WriteJournal.IsStageable(key);

    private SortedMap Order()
    {
        lock (_ordering)
        {
            if (_current is { } ordered)
                return ordered;
            _writes ??= new SortedMapEditor(SortedMap.Empty);
            _hasOrdered |= Journal?.Count - _orderedCount > UnorderedMax;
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
        if (IsLogged(key))
        {
            Put(new PackedWrite(key, value, isDelete: value is null, lifeMilliseconds));
            return;
        }

        long total = (Unlogged?.Bytes ?? 0) + key.Length + (value?.Length ?? 0);
        if (total > limits.TransactionBytesMax && TryGet(key, out byte[]? old))
            total -= key.Length + (old?.Length ?? 0);
        if (total > limits.TransactionBytesMax)
        {
            throw new LimitExceededException(nameof(Limits.TransactionBytesMax), limits.TransactionBytesMax, total,
                $"With key {ByteOrder.Show(key)} the transaction would write {total:N0} bytes of keys and values, over the limit of "
                + $"{limits.TransactionBytesMax:N0} (Limits.TransactionBytesMax). It goes on without this write.");
        }

        value = lifeMilliseconds == 0 ? value : CopyWithLife(value!, lifeMilliseconds);
        (_writes ??= new SortedMapEditor(SortedMap.Empty)).Put(key, value);
        if (Journal is not null)
            (_unstageable ??= new SortedMapEditor(SortedMap.Empty)).Put(key, value);
        NotePut(new PackedWrite(key, value, isDelete: value is null));
    }

    /// <summary>Buffers a copy of a write.</summary>
    public void Put(in PackedWrite write)
    {
        if (!IsLogged(write.Key))
        {
            Put(write.Key.ToArray(), write.CopyValue(), write.LifeMilliseconds);
            return;
        }

        Journal.Add(write, SavepointCount);
        NotePut(write);
    }

    private void NotePut(in PackedWrite write)
    {
        _current = null;
        PutCount++;
        _deleteCount += write.IsDelete ? 1 : 0;
        _heads?.Put(write);
    }

    // The value gets its own array, even if it is empty, so that a rollback to a savepoint restores its time to live along with it.
    private byte[] CopyWithLife(byte[] value, long lifeMilliseconds)
    {
        byte[] copy = new byte[value.Length];
        value.CopyTo(copy, 0);
        (_lives ??= new(ReferenceEqualityComparer.Instance)).Add(copy, lifeMilliseconds);
        return copy;
    }

    /// <summary>Returns all writes in key order. The run shares the journal's memory, and so is valid only until a rollback.</summary>
    public WriteRun ToRun()
    {
        WriteRun logged = Journal?.InKeyOrder(first: 0, withEarlier: false) ?? [];
        if (Unlogged is not { Count: > 0 } others)
            return logged;
        EntryBuffer all = new(others.Count + logged.Length, others.Bytes + ((long)others.Count * WriteRun.BytesOf(0, 0)));
        CopyTo(others.ToMap().Root!, all);
        if (logged.Length > 0)
        {
            all.Add(logged);
            all.Sort();
        }

        return all.Run;
    }

    private void CopyTo(SortedMapNode node, EntryBuffer target)
    {
        for (int i = 0; i < node.Count; i++)
        {
            if (node is SortedMapInner inner)
                CopyTo(inner.Children[i], target);
            else if (((SortedMapLeaf)node).Entries[i] is var (key, value))
                target.Add(new PackedWrite(key, value, isDelete: value is null, LifeOf(value)));
        }
    }

    /// <summary>Sets a savepoint at the current writes.</summary>
    public Savepoint SetSavepoint()
    {
        _savepointCount++;
        if (_recent?.Count == RecentSavepointsMax)
            _recent.RemoveAt(0);
        Ordered writes = OrderedSoFar();
        _recent?.Add((_savepointCount, writes));
        return new(Staged is null ? writes : null, _savepointCount, Staged, _unstageable?.ToMap() ?? SortedMap.Empty);
    }

    // Most statements set a savepoint, and few transactions scan what they have written. Only these keep the journal in order.
    private Ordered OrderedSoFar()
    {
        lock (_ordering)
        {
            return (Journal?.Count ?? 0) - _orderedCount is > 0 and int left && (left <= UnorderedMax || !_hasOrdered)
                ? new(_writes?.ToMap() ?? SortedMap.Empty, left) : new(Current, left: 0);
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
        (SortedMap map, int left) = (known?.Map ?? savepoint.Unstageable, known?.Left ?? count);
        _writes?.Reset(map);
        (_current, _orderedCount) = (left == 0 ? map : null, count - left);
        if (known is not null && left > UnorderedMax && _hasOrdered)
            (known.Map, known.Left) = (Current, 0);
        return true;
    }

    /// <summary>Returns the time to live of a buffered value outside the journal in milliseconds, or 0 if it never expires.</summary>
    public long LifeOf(byte[]? value) => value is null ? 0 : _lives?.GetValueOrDefault(value) ?? 0;

    /// <summary>Drops the buffered writes that have just been staged, and the recalled ones.</summary>
    public void ReplaceWith(StagedView? staged, int keyCount)
    {
        (_current, _orderedCount) = (_unstageable?.ToMap() ?? SortedMap.Empty, 0);
        _writes?.Reset(_current);
        _recent = [];
        (Staged, _recalled, _recalledBytes) = (staged, null, 0);
        _stagedCount += keyCount;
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

    /// <summary>All buffered writes in key order, except the last <see cref="Left"/> of the journal.</summary>
    public sealed class Ordered(SortedMap map, int left)
    {
        public SortedMap Map { get; set; } = map;

        public int Left { get; set; } = left;
    }
}
