using ShardForge.Replication;

namespace ShardForge.Transactions;

/// <summary>Keys of a transaction, each with the moment from which on it is checked at the commit. Not thread-safe.</summary>
/// <remarks>A load has some ten thousand in each of its transactions. A table that grows so far leaves large arrays behind, which bring
/// full collections nearer and keep the keys alive until then: so one such table goes from each load to the next.</remarks>
internal sealed class KeyMoments
{
    // Up to the first the arrays of a table are small ones; above the second it is not worth keeping.
    private const int SmallKeysMax = 1_024, KeptKeysMax = 128 * 1024;

    private static Dictionary<ReadOnlyMemory<byte>, Timestamp>? s_spare;

    private Dictionary<ReadOnlyMemory<byte>, Timestamp> _moments = new(MemoryKeyComparer.Instance);

    public int Count => _moments.Count;

    public bool Contains(ReadOnlyMemory<byte> key) => _moments.ContainsKey(key);

    /// <summary>The first moment of a key counts.</summary>
    public void Add(ReadOnlyMemory<byte> key, Timestamp moment)
    {
        if (!_moments.TryAdd(key, moment) || _moments.Count != SmallKeysMax || Interlocked.Exchange(ref s_spare, null) is not { } spare)
            return;
        foreach ((ReadOnlyMemory<byte> each, Timestamp its) in _moments)
            spare.Add(each, its);
        _moments = spare;
    }

    public void Remove(ReadOnlyMemory<byte> key) => _moments.Remove(key);

    /// <summary>Takes out the keys of some writes.</summary>
    /// <param name="writes">In any order.</param>
    /// <param name="others">What is left, by moments; null: nothing.</param>
    /// <returns>The moment of each write; zero: it had none.</returns>
    public Timestamp[] Take(KeyWrite[] writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? others)
    {
        Timestamp[] moments = new Timestamp[writes.Length];
        for (int i = 0; i < moments.Length; i++)
            _moments.Remove(writes[i].Key, out moments[i]);
        others = Count > 0 ? _moments.ToLookup(static key => key.Value, static key => key.Key) : null;
        if (Count == 0 && _moments is { Capacity: > 2 * SmallKeysMax and <= KeptKeysMax } emptied)
        {
            _moments = new(MemoryKeyComparer.Instance);
            Volatile.Write(ref s_spare, emptied);
        }

        return moments;
    }
}
