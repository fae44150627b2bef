using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The settings of a node log. Each segment stores its own sizes, so every setting may change between runs.</summary>
internal sealed record NodeLogOptions
{
    /// <summary>The node's name, for thread names and log messages.</summary>
    public string NodeName { get; init; } = "node";

    /// <summary>The size of a segment. The default is 16 MiB.</summary>
    public int SegmentBytes { get; init; } = 16 * 1024 * 1024;

    /// <summary>
    /// The size of a new log's first segment. Each further segment doubles, up to <see cref="SegmentBytes"/>, so that a new node need not
    /// wait for a full-size segment to be filled with zeros. The default is 1 MiB.
    /// </summary>
    public int FirstSegmentBytes { get; init; } = 1024 * 1024;

    /// <summary>The size limit of a batch, which is one write and one fsync. The default is 4 MiB.</summary>
    public int BatchBytesMax { get; init; } = 4 * 1024 * 1024;

    /// <summary>
    /// Longer records are split into fragments of this size, or of a quarter of the segment if that is less (R36). The default is 256 KiB.
    /// </summary>
    public int FragmentBytes { get; init; } = 256 * 1024;

    /// <summary>The most bytes of fragments in one batch, so that long records do not delay other writers. The default is 1 MiB.</summary>
    public int LargeBytesPerBatch { get; init; } = 1024 * 1024;

    /// <summary>
    /// The log's size budget. Above it, the replicas that hold the oldest segment are asked to compact, and their entries are eventually
    /// rewritten (R30). A larger budget delays recycling, and filling new segments with zeros doubles the bytes written. The default is 64
    /// MiB.
    /// </summary>
    public long RetainedBytesMax { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// An addition to <see cref="RetainedBytesMax"/> for each replica: the amount of log that justifies flushing its state. The default is
    /// 0.
    /// </summary>
    public long RetainedBytesPerReplica { get; init; }

    /// <summary>
    /// The size of the cache of entry payloads, in bytes. Entries that are not durable yet are kept even above it. The default is 4 MiB.
    /// </summary>
    public long CacheBytesMax { get; init; } = 4L * 1024 * 1024;

    /// <summary>
    /// The log space that commands may not use when the disk is full, at most a quarter of the segment (R34). The default is 4 MiB.
    /// </summary>
    public int ReserveBytes { get; init; } = 4 * 1024 * 1024;

    /// <summary>
    /// The time without appends after which the log confirms its last batch with an empty one (R29), or
    /// <see cref="Timeout.InfiniteTimeSpan"/> for never. The default is 10 ms.
    /// </summary>
    public TimeSpan IdleDelay { get; init; } = TimeSpan.FromMilliseconds(10);

    /// <summary>The shortest pause in which a busy log collects more records; see <see cref="GroupCommitDelay"/>. The default is 100
    /// µs.</summary>
    public TimeSpan GatherPause { get; init; } = TimeSpan.FromMicroseconds(100);

    /// <summary>The delay before a write is retried on a full disk. The default is 100 ms.</summary>
    public TimeSpan FullDiskRetryDelay { get; init; } = TimeSpan.FromMilliseconds(100);

    /// <summary>How long the log leaves the end of the disk's reserve to the flushes that free it. The default is 3 seconds.</summary>
    public TimeSpan FlushPatience { get; init; } = TimeSpan.FromSeconds(3);

    /// <summary>
    /// Whether a separate thread prepares segments. Tests that need a deterministic order of file operations turn this off.
    /// </summary>
    public bool PreparesInBackground { get; init; } = true;

    /// <summary>Receives every command that the open finds in the segments, including compacted and truncated ones.</summary>
    public Action<ReplicaId, ReadOnlySpan<byte>>? CommandFound { get; init; }

    /// <summary>Whether a missing log is corruption, as it is in a data directory that was used before.</summary>
    public bool MustExist { get; init; }

    /// <summary>Whether existing replicas are corruption, as they are in a data directory without an identity file.</summary>
    public bool MustBeFresh { get; init; }

    /// <summary>The id of a new log, or null for a random one. The id is part of every checksum.</summary>
    public Guid? NewLogId { get; init; }

    /// <summary>The size of the data directory's <see cref="DiskReserve"/> (R34). The default is 0, which means no reserve.</summary>
    public long DiskReserveBytes { get; init; }

    /// <summary>The space that the log leaves for what a start writes.</summary>
    public long StartBytes => DiskReserveBytes / 32;

    /// <summary>Returns the reserve of the log's disk, or null if it has none.</summary>
    public Func<DiskReserve?> Reserve { get; init; } = static () => null;

    /// <summary>Called on any thread whenever a write or the creation of a segment finds the disk full.</summary>
    public Action? DiskIsFull { get; init; }

    /// <summary>Whether the disk admits puts. Without room, the log makes small segments, and frees all files that it can.</summary>
    public Func<bool> HasRoom { get; init; } = static () => true;

    public ILogger Logger { get; init; } = NullLogger.Instance;

    public NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    /// <summary>The minimum segment size: a header and a few blocks.</summary>
    public const int SegmentBytesMin = 16 * LogFormat.BlockBytes;

    /// <summary>The options for a node without a data directory, whose log takes up memory.</summary>
    public static NodeLogOptions InMemory { get; } = new()
    {
        SegmentBytes = 4 * 1024 * 1024,
        FirstSegmentBytes = 1024 * 1024,
        RetainedBytesMax = 32 * 1024 * 1024,
        CacheBytesMax = 8 * 1024 * 1024,
        IdleDelay = Timeout.InfiniteTimeSpan,
    };

    public NodeLogOptions Validated()
    {
        Check(nameof(SegmentBytes), SegmentBytes, SegmentBytesMin, int.MaxValue - LogFormat.BlockBytes);
        Check(nameof(FirstSegmentBytes), FirstSegmentBytes, SegmentBytesMin, SegmentBytes);
        Check(nameof(FragmentBytes), FragmentBytes, 1024, int.MaxValue / 2);
        Check(nameof(BatchBytesMax), BatchBytesMax, LogFormat.BlockBytes, int.MaxValue / 2);
        Check(nameof(LargeBytesPerBatch), LargeBytesPerBatch, 1024, int.MaxValue);
        if (SegmentBytes % LogFormat.BlockBytes != 0 || FirstSegmentBytes % LogFormat.BlockBytes != 0)
            throw new ConfigurationException(
                nameof(SegmentBytes), $"Segment sizes must be multiples of {LogFormat.BlockBytes:N0}: {SegmentBytes:N0} and "
                + $"{FirstSegmentBytes:N0} are not.");
        return this;
    }

    private static void Check(string name, long value, long least, long most)
    {
        if (value < least || value > most)
            throw new ConfigurationException(name, $"{name} is {value:N0}, but must be from {least:N0} to {most:N0}.");
    }
}
