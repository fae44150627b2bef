namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>
/// An immutable list of an engine's SSTables, by level. Reference-counted: holding a version keeps its files from being deleted.
/// </summary>
/// <remarks>
/// Level 0 holds the output of flushes, and of compactions that stay in level 0. Its SSTables are listed newest first, and those that
/// overlap in keys have disjoint sequence numbers. Each deeper level has disjoint SSTables in key order. Invariant: in the search order
/// (level 0 from newest to oldest, then level 1, 2, ...) a newer entry of a key group never comes after an older one.
/// </remarks>
internal sealed class LsmVersion
{
    private readonly Lock _gate = new();
    private readonly long[] _levelBytes;
    private RangeTombstoneSet? _tombstones;
    private int _references = 1;

    /// <param name="levels">The SSTables of each level.</param>
    /// <param name="previous">The preceding version, or null. Its set of range tombstones is reused if unchanged.</param>
    public LsmVersion(TableFile[][] levels, LsmVersion? previous = null)
    {
        Levels = levels;
        _levelBytes = Array.ConvertAll(levels, static level => level.Sum(static table => table.Bytes));
        foreach (TableFile[] level in levels)
        {
            foreach (TableFile table in level)
            {
                table.AddReference();
                TableCount++;
                Bytes += table.Bytes;
                HasTombstones |= table.HasTombstones;
            }
        }

        if (HasTombstones && previous is { HasTombstones: true } && Volatile.Read(ref previous._tombstones) is { } set
            && TombstoneTables(this).SetEquals(TombstoneTables(previous)))
            _tombstones = set;
    }

    public TableFile[][] Levels { get; }

    public int TableCount { get; }

    public long Bytes { get; }

    public bool HasTombstones { get; }

    /// <summary>The range tombstones of all SSTables, loaded on first use.</summary>
    public RangeTombstoneSet Tombstones => HasTombstones ? Volatile.Read(ref _tombstones) ?? LoadTombstones() : RangeTombstoneSet.Empty;

    public long LevelBytes(int level) => _levelBytes[level];

    public bool TryAddReference() => ReferenceCount.TryAdd(ref _references);

    public void Release()
    {
        int left = Interlocked.Decrement(ref _references);
        Invariant.Require(left >= 0);
        if (left > 0)
            return;
        foreach (TableFile[] level in Levels)
        {
            foreach (TableFile table in level)
                table.Release();
        }
    }

    private static HashSet<ulong> TombstoneTables(LsmVersion version)
    {
        HashSet<ulong> numbers = [];
        foreach (TableFile[] level in version.Levels)
        {
            foreach (TableFile table in level)
            {
                if (table.HasTombstones)
                    numbers.Add(table.Number);
            }
        }

        return numbers;
    }

    private RangeTombstoneSet LoadTombstones()
    {
        lock (_gate)
        {
            if (_tombstones is not null)
                return _tombstones;
            List<RangeTombstone> all = [];
            foreach (TableFile[] level in Levels)
            {
                foreach (TableFile table in level)
                {
                    if (table.HasTombstones)
                        all.AddRange(table.Reader.Tombstones);
                }
            }

            return _tombstones = RangeTombstoneSet.Build(all);
        }
    }
}
