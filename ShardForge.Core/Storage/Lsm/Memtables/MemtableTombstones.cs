namespace ShardForge.Storage.Lsm.Memtables;

/// <summary>
/// The range tombstones of a memtable. There is one writer. Readers get a fragmented set, which is built on demand and cached until the
/// next write.
/// </summary>
/// <remarks>
/// The set is a chain of pieces that grow toward the older end. The first read after a write merges the new tombstones with all pieces that
/// are no larger, so each tombstone is rebuilt only a logarithmic number of times.
/// </remarks>
internal sealed class MemtableTombstones
{
    /// <summary>
    /// The estimated memory of a tombstone besides its two keys: array headers, its list slot, and its share of the built sets.
    /// </summary>
    private const int OverheadBytes = 192;

    private readonly Lock _gate = new();
    private readonly List<RangeTombstone> _tombstones = [];
    private readonly Stack<(int First, RangeTombstoneSet Set)> _pieces = new();    // the newest on top
    private RangeTombstoneSet? _set = RangeTombstoneSet.Empty;
    private int _count, _builtCount;
    private long _bytes;

    /// <summary>The number of range tombstones. In the usual case of 0, a reader pays for only this load.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>The approximate memory used by the tombstones.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    public void Add(RangeTombstone tombstone)
    {
        lock (_gate)
        {
            Volatile.Write(ref _bytes, _bytes + OverheadBytes + tombstone.Start.Length + tombstone.End.Length);
            _tombstones.Add(tombstone);
            Volatile.Write(ref _set, null);
            Volatile.Write(ref _count, _tombstones.Count);
        }
    }

    /// <summary>Returns the chained set for lookups.</summary>
    public RangeTombstoneSet Get()
    {
        if (Count == 0)
            return RangeTombstoneSet.Empty;
        RangeTombstoneSet? set = Volatile.Read(ref _set);
        if (set is not null)
            return set;
        lock (_gate)
        {
            if (_set is null)
                Volatile.Write(ref _set, BuildLocked());
            return _set!;
        }
    }

    /// <summary>Builds one unchained set, for iterating over the tombstones.</summary>
    public RangeTombstoneSet GetWhole()
    {
        lock (_gate)
            return RangeTombstoneSet.Build(_tombstones);
    }

    private RangeTombstoneSet BuildLocked()
    {
        int behind = _tombstones.Count;
        int first = _builtCount;
        while (_pieces.TryPeek(out (int First, RangeTombstoneSet Set) top) && first - top.First <= behind - first)
        {
            first = top.First;
            _pieces.Pop();
        }

        RangeTombstoneSet set = RangeTombstoneSet.Build(
            _tombstones.GetRange(first, behind - first), _pieces.TryPeek(out (int First, RangeTombstoneSet Set) older) ? older.Set : null);
        _pieces.Push((first, set));
        _builtCount = behind;
        return set;
    }
}
