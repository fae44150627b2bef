using ShardForge.Common;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Sqlite;

namespace ShardForge.Storage;

/// <summary>
/// The block cache, memtable budget, background workers and compaction rate limit that all engines of a node share. A standalone engine has
/// its own.
/// </summary>
/// <remarks>
/// Dispose the resources after the engines that use them. No memory is allocated and no thread is started until an engine needs it.
/// </remarks>
public sealed class StorageResources : IDisposable
{
    private readonly Lock _gate = new();
    private LsmShared? _lsm;
    private IAddOnResources? _addOn;
    private bool _disposed;

    /// <summary>Creates resources with the default settings.</summary>
    public StorageResources() : this(new StorageResourceOptions()) { }

    /// <summary>Creates resources with the given settings.</summary>
    /// <exception cref="ConfigurationException">A setting is out of range.</exception>
    public StorageResources(StorageResourceOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        Check(nameof(options.BlockCacheBytes), options.BlockCacheBytes, 0);
        Check(nameof(options.WriteBufferBytes), options.WriteBufferBytes, 4096);
        Check(nameof(options.BackgroundJobs), options.BackgroundJobs, 1);
        Check(nameof(options.CompactionBytesPerSecond), options.CompactionBytesPerSecond, 0);
        Options = options;
    }

    /// <summary>The settings that the resources were created with.</summary>
    public StorageResourceOptions Options { get; }

    /// <summary>Called, on any thread, whenever an engine's background job finds the disk full.</summary>
    internal Action? DiskIsFull { get; init; }

    /// <summary>The free space below which the node refuses puts, or 0 if background jobs may fill the disk.</summary>
    internal long DiskMarginBytes { get; init; }

    /// <summary>Tells, on any thread, whether the node refuses puts for lack of space.</summary>
    internal Func<bool> NeedsSpace { get; init; } = static () => false;

    /// <summary>Tells, on any thread, how much free space the node's log needs before any flush.</summary>
    internal Func<long> LogNeeds { get; init; } = static () => 0;

    /// <summary>Called, on any thread, after each flush or compaction, with its error or null.</summary>
    internal Action<Exception?>? JobEnded { get; init; }

    /// <summary>The node's cold storage, or null if it has none. The resources dispose it.</summary>
    internal ColdTier? Cold { get; init; }

    /// <summary>The reads that were made asynchronously, and whether a volume has refused direct reads.</summary>
    internal (long Queued, bool IsDirectRefused) Reads
    {
        get
        {
            lock (_gate)
                return _lsm is null ? default : (_lsm.QueuedReads, _lsm.IsDirectRefused);
        }
    }

    /// <summary>What divides the CPUs between a node's requests and its flushes and compactions. Null outside a node.</summary>
    internal LongWork? Cpus { get; init; }

    /// <summary>A further limit on the free memtable memory that is pooled.</summary>
    internal long SpareBytesMax { get; init; } = long.MaxValue;

    /// <summary>The limit on the page caches of all SQLite engines together, or null if there is none.</summary>
    internal SqlitePageCaches? PageCaches { get; init; }

    /// <summary>The state shared by all <c>lsm</c> engines, created on first use.</summary>
    internal LsmShared Lsm
    {
        get
        {
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_disposed, this);
                return _lsm ??= new LsmShared(Options, SpareBytesMax, Cpus)
                {
                    DiskIsFull = DiskIsFull,
                    DiskMarginBytes = DiskMarginBytes,
                    NeedsSpace = NeedsSpace,
                    LogNeeds = LogNeeds,
                    JobEnded = JobEnded,
                    Cold = Cold,
                };
            }
        }
    }

    /// <summary>The block cache's hits and misses so far.</summary>
    internal (long Hits, long Misses) CacheReads
    {
        get
        {
            lock (_gate)
                return _lsm?.CacheReads ?? _addOn?.CacheReads ?? default;
        }
    }

    /// <summary>Returns the state shared by all add-on engines, and creates it on first use.</summary>
    internal IAddOnResources GetAddOn(Func<StorageResourceOptions, IAddOnResources> create)
    {
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_disposed, this);
            return _addOn ??= create(Options);
        }
    }

    /// <summary>Frees the pooled memtable memory that no engine is using.</summary>
    internal void ReleaseUnused()
    {
        lock (_gate)
            _lsm?.Chunks.ReleaseUnused();
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        LsmShared? lsm;
        IAddOnResources? addOn;
        lock (_gate)
        {
            (addOn, _addOn) = (_addOn, null);
            lsm = _disposed ? null : _lsm;
            _disposed = true;
        }

        lsm?.Dispose();
        addOn?.Dispose();
        Cold?.Dispose();
    }

    private static void Check(string name, long value, long min)
    {
        if (value < min)
            throw new ConfigurationException(
                $"{nameof(StorageResourceOptions)}.{name}",
                $"{nameof(StorageResourceOptions)}.{name} is {value:N0}; it must be at least {min:N0}.");
    }
}

/// <summary>Settings of <see cref="StorageResources"/>.</summary>
public sealed record StorageResourceOptions
{
    private readonly SizeSetting _blockCache = new(256L * 1024 * 1024);
    private readonly SizeSetting _writeBuffer = new(256L * 1024 * 1024);
    private readonly SizeSetting _jobs = new(Math.Clamp(Environment.ProcessorCount / 2, 2, 8));

    /// <summary>The capacity of the block cache, in bytes. Default 256 MiB; must not be negative.</summary>
    public long BlockCacheBytes { get => _blockCache.Value; init => _blockCache = _blockCache with { Assigned = value }; }

    /// <summary>The memory budget for the memtables of all engines together, in bytes. Default 256 MiB; at least 4,096.</summary>
    public long WriteBufferBytes { get => _writeBuffer.Value; init => _writeBuffer = _writeBuffer with { Assigned = value }; }

    /// <summary>
    /// The number of threads for memtable flushes and compactions; at least 1. With several, one is reserved for flushes. Default: half the
    /// CPU count, but from 2 to 8. With the default, a node that gets no short requests runs a compaction on each CPU.
    /// </summary>
    public int BackgroundJobs { get => (int)_jobs.Value; init => _jobs = _jobs with { Assigned = value }; }

    /// <summary>The rate limit for compaction writes, in bytes per second. The default, 0, means no limit.</summary>
    public long CompactionBytesPerSecond { get; init; }

    /// <summary>
    /// Whether SSTables are read with direct I/O, which bypasses the page cache. The block cache is then their only cache, so make it
    /// larger. Default false. It has an effect only on Linux, and on volumes that allow direct I/O.
    /// </summary>
    public bool DirectReads { get; init; }

    /// <summary>Whether the user chose the number of threads.</summary>
    internal bool AreJobsChosen => _jobs.IsChosen;

    /// <summary>Tells whether the user chose a memory limit.</summary>
    internal bool IsChosen(string limit) => (limit is nameof(BlockCacheBytes) ? _blockCache : _writeBuffer).IsChosen;
}
