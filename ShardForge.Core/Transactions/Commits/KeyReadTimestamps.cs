using ShardForge.Replication;
using ShardForge.Replication.Protocol;

namespace ShardForge.Transactions.Commits;

/// <summary>Maps a transaction's keys to the timestamps from which the commit validates them. Not thread-safe.</summary>
/// <remarks>
/// <para>Most transactions have few keys, and bulk loads mostly add keys in ascending order. Both cases use a sorted list, which the commit
/// merges with its writes. A key goes into a hash table only if inserting it would shift many others.</para>
/// <para>A bulk load has tens of thousands of keys per transaction. Growing the collections that far leaves large dead arrays, which
/// trigger full garbage collections and keep the keys alive until then. One spare list and table are therefore reused across
/// transactions.</para>
/// </remarks>
internal sealed class KeyReadTimestamps
{
    // Collections are reused between these sizes: smaller arrays are cheap to allocate, and larger ones are too big to keep.
    private const int SmallKeysMax = 1_024, KeptKeysMax = 128 * 1024;

    private const int MovedKeysMax = 8;

    private static KeyReadTimestamps? s_spare;

    // Each key is in exactly one of the two collections.
    private List<(ReadOnlyMemory<byte> Key, Timestamp Moment)> _sorted = [];
    private Dictionary<ReadOnlyMemory<byte>, Timestamp>? _hashed;

    public int Count => _sorted.Count + (_hashed?.Count ?? 0);

    private Dictionary<ReadOnlyMemory<byte>, Timestamp> Hashed => _hashed ??= new(MemoryKeyComparer.Instance);

    /// <summary>Adds a key. If it is already present, its first timestamp stays.</summary>
    public void Add(ReadOnlyMemory<byte> key, Timestamp moment)
    {
        int at = ~Find(key.Span);
        if (at < 0)
            return;
        if (_sorted.Count - at > MovedKeysMax)
            Hashed.TryAdd(key, moment);
        else if (!IsHashed(key))
            _sorted.Insert(at, (key, moment));
        if (Count == SmallKeysMax && Interlocked.Exchange(ref s_spare, null) is { } spare)
            MoveInto(spare);
    }

    /// <summary>Removes the written keys and returns their timestamps.</summary>
    /// <param name="writes">The writes, in key order.</param>
    /// <param name="others">The remaining keys grouped by timestamp, or null if there are none.</param>
    /// <returns>The timestamp of each write, or zero for a key that had none.</returns>
    public Timestamp[] Take(WriteRun writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? others)
    {
        Timestamp[] moments = new Timestamp[writes.Length];
        int next = 0, leftCount = 0, countBefore = Count;
        for (int i = 0; i < moments.Length; i++)
        {
            int order = 1;
            while (next < _sorted.Count && (order = _sorted[next].Key.Span.SequenceCompareTo(writes.KeyAt(i))) < 0)
                _sorted[leftCount++] = _sorted[next++];
            if (order == 0)
                moments[i] = _sorted[next++].Moment;
            else if (_hashed is { Count: > 0 })
                _hashed.Remove(writes[i].Key, out moments[i]);
        }

        _sorted.RemoveRange(leftCount, next - leftCount);
        others = Count == 0 ? null : _sorted.Concat(Hashed.Select(static each => (each.Key, Moment: each.Value)))
            .ToLookup(static each => each.Moment, static each => each.Key);
        if (Count == 0 && countBefore is >= SmallKeysMax and <= KeptKeysMax)
        {
            Volatile.Write(ref s_spare, new KeyReadTimestamps { _sorted = _sorted, _hashed = _hashed });
            (_sorted, _hashed) = ([], null);
        }

        return moments;
    }

    private bool IsHashed(ReadOnlyMemory<byte> key) => _hashed is { Count: > 0 } && _hashed.ContainsKey(key);

    private void MoveInto(KeyReadTimestamps spare)
    {
        spare._sorted.AddRange(_sorted);
        foreach ((ReadOnlyMemory<byte> key, Timestamp moment) in Hashed)
            spare.Hashed.Add(key, moment);
        (_sorted, _hashed) = (spare._sorted, spare._hashed);
    }

    /// <returns>The key's index in the list, or the bitwise complement of its insertion point.</returns>
    private int Find(ReadOnlySpan<byte> key)
    {
        int low = 0, high = _sorted.Count;
        for (int middle = high - 1; low < high; middle = (low + high) >>> 1)
        {
            int order = key.SequenceCompareTo(_sorted[middle].Key.Span);
            if (order == 0)
                return middle;
            (low, high) = order < 0 ? (low, middle) : (middle + 1, high);
        }

        return ~low;
    }
}
