using ShardForge.Replication.Leaders;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions.Reads;

/// <summary>A transaction's read set, used to validate its commit and to prefetch keys for a retry. Not thread-safe.</summary>
/// <param name="isSerializable">Whether every read must be validated at the commit.</param>
internal sealed class TransactionReads(bool isSerializable)
{
    // Few transactions read more keys than this one at a time.
    private const int KeysReadAheadMax = 32;
    private const int KeysKeptMax = 100_000;

    // Allocated on first use, because most SQL transactions read the snapshot directly and never need these.
    private HashSet<byte[]>? _unchanged;
    private List<PlacedRange>? _ranges;
    private List<byte[]>? _oneByOne;
    private Dictionary<byte[], byte[]?>? _ahead;

    /// <summary>Whether the snapshot has been read from, so that it can no longer move freely.</summary>
    public bool HasRead { get; set; }

    /// <summary>The first keys that were read one at a time, which a retry prefetches in parallel.</summary>
    public IReadOnlyList<byte[]> OneByOne => (IReadOnlyList<byte[]>?)_oneByOne ?? [];

    /// <summary>Keys that must not change until the commit.</summary>
    public IReadOnlyCollection<byte[]> Keys => (IReadOnlyCollection<byte[]>?)_unchanged ?? [];

    /// <summary>Ranges that must not change until the commit. A scan that stops early narrows its range when it ends.</summary>
    public IReadOnlyList<PlacedRange> Ranges => (IReadOnlyList<PlacedRange>?)_ranges ?? [];

    /// <summary>Keys whose values may expire before the commit, which the write-conflict check alone would miss.</summary>
    public HashSet<byte[]> Expiring => field ??= new(ByteOrder.Instance);

    /// <summary>Records a single-key read, and remembers the key for prefetching.</summary>
    public void NoteOne(byte[] key)
    {
        HasRead = true;
        if ((_oneByOne ??= []).Count < KeysReadAheadMax)
            _oneByOne.Add(key);
        Note(key);
    }

    /// <summary>Records a read, which is validated only if the transaction is serializable.</summary>
    public void Note(byte[] key)
    {
        if (isSerializable)
            MustNotChange(key);
    }

    /// <summary>Has the commit validate a key at any isolation level.</summary>
    public void MustNotChange(byte[] key) => (_unchanged ??= new(ByteOrder.Instance)).Add(key);

    /// <summary>Records that a range is about to be read.</summary>
    /// <returns>The range's index, for <see cref="Narrow"/>.</returns>
    public int Note(PlacedRange range)
    {
        (_ranges ??= []).Add(range);
        return _ranges.Count - 1;
    }

    /// <summary>Replaces a recorded range with the part of it that was actually read.</summary>
    public void Narrow(int place, PlacedRange range) => _ranges![place] = range;

    /// <summary>
    /// Returns the read keys that the commit must validate. Written keys are left out, because the write-conflict check covers them, unless
    /// their values may expire.
    /// </summary>
    public List<ReadOnlyMemory<byte>> ToCheck(TransactionWrites writes)
    {
        List<ReadOnlyMemory<byte>> keys = [];
        if (_unchanged is null)
            return keys;
        foreach (byte[] key in _unchanged)
        {
            if (!writes.Contains(key) || Expiring.Contains(key))
                keys.Add(key);
        }

        return keys;
    }

    /// <summary>
    /// Replaces a large number of read rows by one range for each of their indexes, which the commit validates as a whole.
    /// </summary>
    public void Coarsen()
    {
        if (_unchanged is null || _unchanged.Count % KeysKeptMax != 0)
            return;

        foreach (IGrouping<byte[], byte[]> keys in _unchanged.Where(static key => WriteJournal.IsStageable(key))
            .GroupBy(static key => IndexBuckets.HeadOf(key).ToArray(), ByteOrder.Instance).ToArray())
        {
            // The range must not start at a key: a range counts as the transaction's own if it has written its start.
            ReadOnlyMemory<byte> start = keys.Min(ByteOrder.Instance).AsMemory(..^NamespaceKey.SlotBytes);
            SlotRange slots = keys.Select(static key => SlotRange.Of(NamespaceKey.SlotOf(key))).Aggregate(static (x, y) => x.Union(y));
            Note(new PlacedRange(KeyRange.Between(start, (byte[])[.. keys.Max(ByteOrder.Instance)!, 0]), slots));
            _unchanged.ExceptWith(keys);
        }
    }

    /// <summary>Stores prefetched values. A key joins the read set only when it is asked for.</summary>
    public void SetAhead(IReadOnlyList<byte[]> keys, byte[]?[] values)
    {
        _ahead = new Dictionary<byte[], byte[]?>(ByteOrder.Instance);
        for (int i = 0; i < values.Length; i++)
            _ahead[keys[i]] = values[i];
    }

    /// <summary>Discards the prefetched values, because the snapshot has moved.</summary>
    public void DropAhead() => _ahead = null;

    public bool TryTakeAhead(byte[] key, out byte[]? value)
    {
        value = null;
        return _ahead is not null && _ahead.Remove(key, out value);
    }
}
