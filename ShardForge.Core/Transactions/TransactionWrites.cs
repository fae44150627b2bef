using ShardForge.Replication;
using ShardForge.Storage;

namespace ShardForge.Transactions;

/// <summary>
/// The writes of a transaction, which stay at its client until the commit. Savepoints can take them back. Not thread-safe.
/// </summary>
/// <remarks>A savepoint is a version of the map, so one that nobody has any more costs nothing.</remarks>
internal sealed class TransactionWrites(Limits limits)
{
    private SortedMapEditor? _writes;
    private SortedMap? _current = SortedMap.Empty;      // null: written since it was last asked for
    private long _savepointCount;

    // Savepoints that a rollback has passed: those with numbers above the first and up to the second. Ascending, without overlaps.
    private List<(long After, long Last)>? _passed;

    // In milliseconds, by the array of the value that expires.
    private Dictionary<byte[], long>? _lives;

    public int Count => _writes?.Count ?? 0;

    /// <summary>Keys and values together.</summary>
    public long Bytes => _writes?.Bytes ?? 0;

    /// <summary>Whether something was written outside of the user's name space, be it that it was taken back.</summary>
    public bool HasNamespaces { get; private set; }

    /// <summary>Rises with each write, and never falls.</summary>
    public long PutCount { get; private set; }

    /// <summary>The writes as they are now, whatever is written later; a null value deletes.</summary>
    public SortedMap Current => _current ??= _writes!.ToMap();

    /// <summary>In key order.</summary>
    public byte[][] Keys => Count == 0 ? [] : Array.ConvertAll(Current.ToArray(), static write => write.Key);

    public bool Contains(ReadOnlySpan<byte> key) => TryGet(key, out _);

    /// <summary>What was written to a key; null: it was deleted.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out byte[]? value)
    {
        value = null;
        return _writes is not null && _writes.TryGet(key, out value);
    }

    /// <summary>Adds a write; null: a delete.</summary>
    /// <param name="key">Taken over.</param>
    /// <param name="value">Taken over.</param>
    /// <param name="lifeMilliseconds">After how long the value expires; 0: never.</param>
    /// <exception cref="LimitExceededException">All writes together would be too large. This one was not added.</exception>
    public void Put(byte[] key, byte[]? value, long lifeMilliseconds)
    {
        long total = Bytes + key.Length + (value?.Length ?? 0);
        if (total > limits.TransactionBytesMax && TryGet(key, out byte[]? old))
            total -= key.Length + (old?.Length ?? 0);
        if (total > limits.TransactionBytesMax)
        {
            throw new LimitExceededException(nameof(Limits.TransactionBytesMax), limits.TransactionBytesMax, total,
                $"With key {ByteOrder.Show(key)} the transaction would write {total:N0} bytes of keys and values, over the limit of "
                + $"{limits.TransactionBytesMax:N0} (Limits.TransactionBytesMax). It goes on without this write.");
        }

        HasNamespaces |= NamespaceKey.IsReserved(key);
        (_writes ??= new SortedMapEditor(SortedMap.Empty)).Put(key, lifeMilliseconds == 0 ? value : CopyWithLife(value!, lifeMilliseconds));
        _current = null;
        PutCount++;
    }

    // An array of its own, empty or not: a savepoint brings it back as it was, and its life with it.
    private byte[] CopyWithLife(byte[] value, long lifeMilliseconds)
    {
        byte[] copy = new byte[value.Length];
        value.CopyTo(copy, 0);
        (_lives ??= new(ReferenceEqualityComparer.Instance)).Add(copy, lifeMilliseconds);
        return copy;
    }

    /// <summary>All writes, in key order, as the shards take them.</summary>
    public KeyWrite[] ToArray()
    {
        KeyWrite[] writes = new KeyWrite[Count];
        if (Current.Root is { } root)
            CopyTo(root, writes);
        return writes;
    }

    // Returns what is left of the target.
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
        {
            target[i] = entries[i].Value is { } value
                ? new KeyWrite(entries[i].Key, value) { LifeMilliseconds = _lives?.GetValueOrDefault(value) ?? 0 }
                : new KeyWrite(entries[i].Key, Value: null);
        }

        return target[node.Count..];
    }

    /// <summary>Remembers what is written now.</summary>
    public Savepoint SetSavepoint() => new(Current, ++_savepointCount);

    /// <summary>Takes back what was written since.</summary>
    /// <returns>False: the transaction went back to before the savepoint, which is gone.</returns>
    public bool TryRollbackTo(Savepoint savepoint)
    {
        _passed ??= [];
        int kept = _passed.FindLastIndex(passed => passed.After < savepoint.Number) + 1;
        if (kept > 0 && savepoint.Number <= _passed[kept - 1].Last)
            return false;
        _passed.RemoveRange(kept, _passed.Count - kept);
        _passed.Add((savepoint.Number, _savepointCount));
        _writes?.Reset(_current = savepoint.Writes);
        return true;
    }

    public void Clear() => (_writes, _current) = (null, SortedMap.Empty);

    /// <summary>The writes of one moment. <paramref name="Number"/> rises from one savepoint to the next.</summary>
    public sealed record Savepoint(SortedMap Writes, long Number);
}
