using ShardForge.Replication;

namespace ShardForge.Transactions;

/// <summary>Keys of a transaction, each with the moment from which on it is checked at the commit. Not thread-safe.</summary>
/// <remarks>Most transactions have a few keys, and those of a load mostly ascend. Both lie in a sorted list, which the commit walks beside
/// its writes; only a key that would move many others is hashed.
/// <para>A load has some ten thousand keys in each of its transactions. What grows so far leaves large arrays behind, which bring full
/// collections nearer and keep the keys alive until then: so one such list and one table go from each load to the next.</para></remarks>
internal sealed class KeyMoments
{
    // Up to the first the arrays are small ones; above the second they are not worth keeping.
    private const int SmallKeysMax = 1_024, KeptKeysMax = 128 * 1024;

    private const int MovedKeysMax = 8;

    private static KeyMoments? s_spare;

    // Each key is in one of them.
    private List<(ReadOnlyMemory<byte> Key, Timestamp Moment)> _sorted = [];
    private Dictionary<ReadOnlyMemory<byte>, Timestamp>? _hashed;

    public int Count => _sorted.Count + (_hashed?.Count ?? 0);

    private Dictionary<ReadOnlyMemory<byte>, Timestamp> Hashed => _hashed ??= new(MemoryKeyComparer.Instance);

    /// <summary>The first moment of a key counts.</summary>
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

    /// <summary>Takes out the keys of some writes.</summary>
    /// <param name="writes">In the order of their keys.</param>
    /// <param name="others">What is left, by moments; null: nothing.</param>
    /// <returns>The moment of each write; zero: it had none.</returns>
    public Timestamp[] Take(KeyWrite[] writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? others)
    {
        Timestamp[] moments = new Timestamp[writes.Length];
        int next = 0, leftCount = 0, countBefore = Count;
        for (int i = 0; i < moments.Length; i++)
        {
            int order = 1;
            while (next < _sorted.Count && (order = Compare(_sorted[next].Key, writes[i].Key)) < 0)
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
            Volatile.Write(ref s_spare, new KeyMoments { _sorted = _sorted, _hashed = _hashed });
            (_sorted, _hashed) = ([], null);
        }

        return moments;
    }

    // Mostly both are one array, whose bytes have left the processor's cache by the time of the commit.
    private static int Compare(ReadOnlyMemory<byte> left, ReadOnlyMemory<byte> right) =>
        left.Equals(right) ? 0 : left.Span.SequenceCompareTo(right.Span);

    private bool IsHashed(ReadOnlyMemory<byte> key) => _hashed is { Count: > 0 } && _hashed.ContainsKey(key);

    private void MoveInto(KeyMoments spare)
    {
        spare._sorted.AddRange(_sorted);
        foreach ((ReadOnlyMemory<byte> key, Timestamp moment) in Hashed)
            spare.Hashed.Add(key, moment);
        (_sorted, _hashed) = (spare._sorted, spare._hashed);
    }

    /// <returns>Its place in the list, or the complement of the one that it would get.</returns>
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
