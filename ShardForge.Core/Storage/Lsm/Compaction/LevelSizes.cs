using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>The sizes of the levels under leveled compaction. They follow from the data and from the flushes, and are not stored.</summary>
/// <remarks>
/// <code>
/// level      0     1    2    3    4     5     6           1 GiB of data, flushes of 1 MiB
/// MiB      4 × 1   9   23   54  128   256   1,024
///                 └── upper levels ─┘  base  last
/// </code>
/// The data rests in the last level. The base level is as far above it as needed to get from <see cref="LsmOptions.LevelBaseBytes"/> to the
/// size of the data, in equal steps of at most <see cref="LsmOptions.LevelMultiplier"/>. The upper levels bridge the gap between level 0
/// and the base level. Without them, 4 MiB of flushes would rewrite 256 MiB.
/// </remarks>
internal readonly struct LevelSizes
{
    public const int Last = LsmOptions.LevelCount - 1;

    /// <summary>Level 0 bypasses the upper levels if it rewrites at most this many times its size in the base level.</summary>
    private const int DirectRatio = 4;

    private readonly LsmVersion _version;
    private readonly LsmOptions _options;
    private readonly double _baseBytes, _multiplier;

    public LevelSizes(LsmVersion version, LsmOptions options)
    {
        (_version, _options) = (version, options);
        _baseBytes = options.LevelBaseBytes;
        long largest = 0;
        for (int level = 1; level <= Last; level++)
            largest = Math.Max(largest, version.LevelBytes(level));
        Base = Last;
        for (double reach = _baseBytes; Base > 1 && largest > reach; reach *= options.LevelMultiplier)
            Base--;
        _multiplier = Base == Last ? 1 : Math.Pow(largest / _baseBytes, 1.0 / (Last - Base));
    }

    /// <summary>The first level that is compacted one SSTable at a time, or the last level while the data fits into one.</summary>
    public int Base { get; }

    /// <summary>
    /// The deepest level that a merge of level 0 may write: the base level, or an upper level that is too large to be merged as a whole.
    /// An ingestion can leave one, and so do releases that filled the levels from the top.
    /// </summary>
    public int DeepestOutput
    {
        get
        {
            int level = 1;
            while (level < Base && _version.LevelBytes(level) <= _baseBytes)
                level++;
            return level;
        }
    }

    /// <summary>The size from which a level other than the first and the last gives SSTables to a deeper one.</summary>
    public double TargetOf(int level) => _baseBytes * Math.Pow(_multiplier, Math.Max(0, level - Base));

    /// <summary>Chooses the level into which level 0 is merged, together with all upper levels down to that one.</summary>
    /// <remarks>
    /// The upper levels work like the digits of a counter. The first that has room takes everything above it, and the full ones before it
    /// are left empty. So a byte is written about once for each upper level, and only some of them hold data at any time. The last one has
    /// half the size of the base level, and the others shrink in equal steps towards the size of level 0.
    /// </remarks>
    public int OutputOfLevelZero()
    {
        int deepest = DeepestOutput;
        (byte[] start, byte[] end) = TableRange.Of(_version.Levels[..deepest].SelectMany(static level => level));

        // Short-lived keys are no reason to rewrite the base level.
        double flushed = Math.Max(1, _version.LevelBytes(0) - ShortLivedTables.BytesIn(_version.Levels[0], _options));
        double below = Math.Min(_baseBytes, TableRange.Bytes(TableRange.Overlapping(_version.Levels[deepest], start, end)));
        if (below <= DirectRatio * flushed)
            return deepest;
        double step = Math.Max(2, Math.Pow(below / 2 / flushed, 1.0 / Math.Max(1, deepest - 1))), carried = flushed;
        for (int level = 1; level < deepest; level++)
        {
            carried += _version.LevelBytes(level);
            if (carried <= below / 2 / Math.Pow(step, deepest - 1 - level))
                return level;
        }

        return deepest;
    }
}
