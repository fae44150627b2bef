using ShardForge.Storage.Lsm;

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

    /// <summary>Called, on any thread, after each flush or compaction, with its error or null.</summary>
    internal Action<Exception?>? JobEnded { get; init; }

    /// <summary>The state shared by all <c>lsm</c> engines, created on first use.</summary>
    internal LsmShared Lsm
    {
        get
        {
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_disposed, this);
                return _lsm ??= new LsmShared(Options) { DiskIsFull = DiskIsFull, JobEnded = JobEnded };
            }
        }
    }

    /// <summary>The block cache's hits and misses so far.</summary>
    internal (long Hits, long Misses) CacheReads
    {
        get
        {
            lock (_gate)
                return _lsm?.CacheReads ?? default;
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
        lock (_gate)
        {
            lsm = _disposed ? null : _lsm;
            _disposed = true;
        }

        lsm?.Dispose();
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
    /// <summary>The capacity of the block cache, in bytes. Default 256 MiB; must not be negative.</summary>
    public long BlockCacheBytes { get; init; } = 256L * 1024 * 1024;

    /// <summary>The memory budget for the memtables of all engines together, in bytes. Default 256 MiB; at least 4,096.</summary>
    public long WriteBufferBytes { get; init; } = 256L * 1024 * 1024;

    /// <summary>
    /// The number of threads for memtable flushes and compactions; at least 1. With several, one is reserved for flushes. Default: half the
    /// CPU count, but from 2 to 8.
    /// </summary>
    public int BackgroundJobs { get; init; } = Math.Clamp(Environment.ProcessorCount / 2, 2, 8);

    /// <summary>The rate limit for compaction writes, in bytes per second. The default, 0, means no limit.</summary>
    public long CompactionBytesPerSecond { get; init; }
}
