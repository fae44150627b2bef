using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>The directory, shared resources and services with which a node opens a storage engine.</summary>
public sealed record StorageEngineContext
{
    /// <summary>The engine's data directory, or null (the default) for an engine in memory.</summary>
    public string? Directory { get; init; }

    /// <summary>The file system for the engine's I/O. Default: the operating system's.</summary>
    public IFileSystem FileSystem { get; init; } = PhysicalFileSystem.Instance;

    /// <summary>
    /// The memory budgets and background workers shared by all engines of a node. If null, the engine creates and disposes its own.
    /// </summary>
    public StorageResources? Resources { get; init; }

    /// <summary>The clock for timers and expiry (TTL). Default: the system clock.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The factory for the engine's loggers. By default nothing is logged.</summary>
    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    /// <summary>The engine's name in thread names, log messages and metrics, such as <c>n1/shard-0003</c>.</summary>
    public string Name { get; init; } = "engine";

    /// <summary>
    /// The number of bytes at the end of each key that hold its MVCC version, sorted newest first. Default 0: keys have no versions. Bloom
    /// filters ignore the suffix.
    /// </summary>
    public int VersionSuffixBytes { get; init; }

    /// <summary>
    /// Whether the engine keeps its own write-ahead log (WAL). Default true. A node turns it off, because the node log provides durability
    /// and the engine only has to recover a prefix of its writes (R32). Without the log, every write is
    /// <see cref="StorageDurability.Buffered"/> in memory until <see cref="IStorageEngine.FlushAsync"/>.
    /// </summary>
    public bool WriteAheadLog { get; init; } = true;

    /// <summary>The metric instruments that the engine reports to.</summary>
    internal NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    /// <summary>The prefix, if any, of keys that are mostly read once, in order, and then removed by a range delete.</summary>
    /// <remarks>They get larger blocks, and SSTables of their own that leveled compaction leaves in level 0 for a while.</remarks>
    internal ReadOnlyMemory<byte> ScannedPrefix { get; init; }

    /// <summary>Tells whether all nodes can read SSTables of format 3. Called on any thread. Null in a standalone engine.</summary>
    internal Func<bool>? MayPartitionTables { get; init; }

    /// <summary>The source of compaction filters. If null, compactions drop only overwritten and deleted entries.</summary>
    internal ICompactionFilterSource? CompactionFilter { get; init; }
}
