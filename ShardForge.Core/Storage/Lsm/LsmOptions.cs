namespace ShardForge.Storage;

/// <summary>The compression algorithm for SSTable blocks.</summary>
public enum LsmCompression
{
    /// <summary>No compression.</summary>
    None,

    /// <summary>LZ4 for each block. A block stays uncompressed unless compression saves at least an eighth.</summary>
    Lz4,
}

/// <summary>The compaction strategy, which trades write amplification against read and space amplification.</summary>
public enum LsmCompactionStyle
{
    /// <summary>
    /// Each level is one sorted run, up to <see cref="LsmOptions.LevelMultiplier"/> times larger than the level above. Lowest space and
    /// read amplification, highest write amplification.
    /// </summary>
    Leveled,

    /// <summary>
    /// Size-tiered compaction: <see cref="LsmOptions.LevelZeroTables"/> sorted runs of similar size merge into one run of the next size.
    /// Lowest write amplification, highest space and read amplification.
    /// </summary>
    Tiered,

    /// <summary>
    /// Merges sorted runs of adjacent age by their size ratio, within limits on the number of runs and on space amplification. A compromise
    /// between leveled and tiered.
    /// </summary>
    Universal,
}

/// <summary>
/// Settings of the <c>lsm</c> engine. A directory can be reopened with different settings, except that <see cref="TimeToLive"/> cannot be
/// turned on or off.
/// </summary>
public sealed record LsmOptions
{
    /// <summary>
    /// The size, in bytes, at which a memtable is flushed to an SSTable. Flushes happen earlier if many engines share the node's budget. 4
    /// KiB to 1 GiB, default 64 MiB.
    /// </summary>
    public long MemtableBytes { get; init; } = 64L * 1024 * 1024;

    /// <summary>The number of full memtables that may await a flush before writes stall. 1 to 16, default 2.</summary>
    public int ImmutableMemtablesMax { get; init; } = 2;

    /// <summary>Size of a data block before compression, in bytes. 128 bytes to 4 MiB, default 4 KiB.</summary>
    public int BlockBytes { get; init; } = 4096;

    /// <summary>
    /// The number of entries between restart points, where a block stores a key without prefix compression. 1 to 255, default 8.
    /// </summary>
    public int RestartInterval { get; init; } = 8;

    /// <summary>The Bloom filter bits per key in each SSTable. 0 (no filters) to 32, default 10.</summary>
    public int BloomBitsPerKey { get; init; } = 10;

    /// <summary>Compression of data and index blocks. Default LZ4.</summary>
    public LsmCompression Compression { get; init; } = LsmCompression.Lz4;

    /// <summary>The compaction strategy. Default leveled.</summary>
    public LsmCompactionStyle CompactionStyle { get; init; } = LsmCompactionStyle.Leveled;

    /// <summary>
    /// For universal compaction, the percentage by which a run may exceed all newer runs together and still be merged with them. 0 to
    /// 1,000, default 1.
    /// </summary>
    public int UniversalSizeRatioPercent { get; init; } = 1;

    /// <summary>
    /// For universal compaction, the size of all newer runs, as a percentage of the oldest run, that triggers a full compaction. 10 to
    /// 10,000, default 200.
    /// </summary>
    public int UniversalSpaceAmplificationPercent { get; init; } = 200;

    /// <summary>
    /// The compaction trigger: the number of flushes in level 0 (leveled), of sorted runs of similar size (tiered), or of all sorted runs
    /// (universal). 1 to 100, default 4; at least 2 for tiered and universal.
    /// </summary>
    public int LevelZeroTables { get; init; } = 4;

    /// <summary>
    /// The number of flushes in level 0 at which writes are slowed down. Must exceed <see cref="LevelZeroTables"/>; default 20.
    /// </summary>
    public int LevelZeroSlowdownTables { get; init; } = 20;

    /// <summary>
    /// The number of flushes in level 0 at which writes stall until a compaction reduces it. Must exceed
    /// <see cref="LevelZeroSlowdownTables"/>; default 36.
    /// </summary>
    public int LevelZeroStopTables { get; init; } = 36;

    /// <summary>
    /// The target size, in bytes, of the base level: the first level that is compacted one SSTable at a time. The levels above it are sized
    /// from the flushes. At least 4 KiB, default 256 MiB.
    /// </summary>
    public long LevelBaseBytes { get; init; } = 256L * 1024 * 1024;

    /// <summary>The largest ratio between the target sizes of consecutive levels, from the base level on. 2 to 100, default 10.</summary>
    public int LevelMultiplier { get; init; } = 10;

    /// <summary>The target size of an SSTable written by a compaction, in bytes. 1 KiB to 4 GiB, default 64 MiB.</summary>
    public long TableBytes { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// The time to live (TTL) of a value after it is written; at least 1 ms. The default, null, means that values never expire.
    /// </summary>
    /// <remarks>
    /// Readers stop seeing a value as soon as it expires, and a later compaction removes it from disk. Only standalone engines support a
    /// TTL, not those of a node. A directory created with a TTL must always be opened with one, and vice versa.
    /// </remarks>
    public TimeSpan? TimeToLive { get; init; }

    /// <summary>
    /// Whether a standalone engine writes the newest SSTable format in a directory that version 0.5 or earlier created, which those
    /// versions then cannot open any more. Default false. That format keeps no whole indexes and Bloom filters in memory.
    /// </summary>
    /// <remarks>
    /// A new directory always gets the newest format, and so does a node once its cluster's upgrade is finished. An
    /// <see cref="LsmTableWriter"/> writes it only with this setting.
    /// </remarks>
    public bool UpgradeFormat { get; init; }

    internal const int LevelCount = 7;

    /// <summary>Throws a <c>ConfigurationException</c> if a setting is out of range.</summary>
    /// <summary>The keys of <see cref="StorageEngineContext.ScannedPrefix"/>, or null. The engine sets this when it opens.</summary>
    internal KeyRange? ShortLived { get; init; }

    internal void Validate()
    {
        Check(nameof(MemtableBytes), MemtableBytes, 4096, 1L << 30);
        Check(nameof(ImmutableMemtablesMax), ImmutableMemtablesMax, 1, 16);
        Check(nameof(BlockBytes), BlockBytes, 128, 4 * 1024 * 1024);
        Check(nameof(RestartInterval), RestartInterval, 1, 255);
        Check(nameof(BloomBitsPerKey), BloomBitsPerKey, 0, 32);
        if (CompactionStyle is not (LsmCompactionStyle.Leveled or LsmCompactionStyle.Tiered or LsmCompactionStyle.Universal))
            throw new ConfigurationException(
                Setting(nameof(CompactionStyle)),
                $"{Setting(nameof(CompactionStyle))} is {(int)CompactionStyle}; allowed are Leveled, Tiered and Universal.");
        Check(nameof(UniversalSizeRatioPercent), UniversalSizeRatioPercent, 0, 1000);
        Check(nameof(UniversalSpaceAmplificationPercent), UniversalSpaceAmplificationPercent, 10, 10_000);
        if (TimeToLive is { } timeToLive && timeToLive < TimeSpan.FromMilliseconds(1))
            throw new ConfigurationException(
                Setting(nameof(TimeToLive)), $"{Setting(nameof(TimeToLive))} is {timeToLive}; it must be at least 1 ms.");
        Check(nameof(LevelZeroTables), LevelZeroTables, CompactionStyle == LsmCompactionStyle.Leveled ? 1 : 2, 100);
        Check(nameof(LevelZeroSlowdownTables), LevelZeroSlowdownTables, LevelZeroTables + 1, 10_000);
        Check(nameof(LevelZeroStopTables), LevelZeroStopTables, LevelZeroSlowdownTables + 1, 10_000);
        Check(nameof(LevelBaseBytes), LevelBaseBytes, 4096, 1L << 50);
        Check(nameof(LevelMultiplier), LevelMultiplier, 2, 100);
        Check(nameof(TableBytes), TableBytes, 1024, 4L << 30);
        if (Compression is not (LsmCompression.None or LsmCompression.Lz4))
            throw new ConfigurationException(
                Setting(nameof(Compression)), $"{Setting(nameof(Compression))} is {(int)Compression}; allowed are None and Lz4.");
    }

    private static string Setting(string name) => $"{nameof(LsmOptions)}.{name}";

    private static void Check(string name, long value, long min, long max)
    {
        if (value < min || value > max)
            throw new ConfigurationException(Setting(name), $"{Setting(name)} is {value:N0}; allowed are {min:N0} to {max:N0}.");
    }
}
