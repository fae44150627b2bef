namespace ShardForge.Transactions;

/// <summary>
/// What a transaction has read: for the check at its commit, and for a next attempt that reads the same keys. Not thread-safe.
/// </summary>
/// <param name="isSerializable">What is read must not change until the commit.</param>
internal sealed class TransactionReads(bool isSerializable)
{
    // Hardly anybody reads more than that one by one.
    private const int KeysReadAheadMax = 32;

    // Null: none so far. Most transactions of SQL read past all this.
    private HashSet<byte[]>? _unchanged;
    private List<PlacedRange>? _ranges;
    private List<byte[]>? _oneByOne;
    private Dictionary<byte[], byte[]?>? _ahead;

    /// <summary>Something was read from the snapshot, so that it cannot move any more.</summary>
    public bool HasRead { get; set; }

    /// <summary>The first keys that were read one after the other, for a next attempt that reads them side by side.</summary>
    public IReadOnlyList<byte[]> OneByOne => (IReadOnlyList<byte[]>?)_oneByOne ?? [];

    /// <summary>Keys that must not change until the commit.</summary>
    public IReadOnlyCollection<byte[]> Keys => (IReadOnlyCollection<byte[]>?)_unchanged ?? [];

    /// <summary>Ranges in which nothing may change until the commit. A scan that is still open narrows its own.</summary>
    public IReadOnlyList<PlacedRange> Ranges => (IReadOnlyList<PlacedRange>?)_ranges ?? [];

    /// <summary>Keys whose values may expire before the commit, which the check of a written key would not notice.</summary>
    public HashSet<byte[]> Expiring => field ??= new(ByteOrder.Instance);

    /// <summary>A key is read by itself.</summary>
    public void NoteOne(byte[] key)
    {
        HasRead = true;
        if ((_oneByOne ??= []).Count < KeysReadAheadMax)
            _oneByOne.Add(key);
        Note(key);
    }

    /// <summary>A key was read.</summary>
    public void Note(byte[] key)
    {
        if (isSerializable)
            MustNotChange(key);
    }

    /// <summary>A key must not change until the commit, whatever the isolation.</summary>
    public void MustNotChange(byte[] key) => (_unchanged ??= new(ByteOrder.Instance)).Add(key);

    /// <summary>A range is read from now on.</summary>
    /// <returns>Its place, for <see cref="Narrow"/>.</returns>
    public int Note(PlacedRange range)
    {
        (_ranges ??= []).Add(range);
        return _ranges.Count - 1;
    }

    /// <summary>Only a part of the range was read.</summary>
    public void Narrow(int place, PlacedRange range) => _ranges![place] = range;

    /// <summary>
    /// The keys that are checked at the commit. One that is written as well is checked against the start anyway, unless it may expire.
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

    /// <summary>Values that were read ahead. They count as read when they are asked for.</summary>
    public void SetAhead(IReadOnlyList<byte[]> keys, byte[]?[] values)
    {
        _ahead = new Dictionary<byte[], byte[]?>(ByteOrder.Instance);
        for (int i = 0; i < values.Length; i++)
            _ahead[keys[i]] = values[i];
    }

    /// <summary>The snapshot has moved: what was read ahead is of the old one.</summary>
    public void DropAhead() => _ahead = null;

    public bool TryTakeAhead(byte[] key, out byte[]? value)
    {
        value = null;
        return _ahead is not null && _ahead.Remove(key, out value);
    }
}
