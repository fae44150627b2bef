using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>The block cache, write buffer manager, rate limiter and counters that all RocksDB engines of a node share.</summary>
/// <remarks>
/// The owner and each open engine hold one reference, and the native objects are freed with the last.
/// <para>Left alone, the write buffer manager flushes the database that happens to write when the budget is used up. A busy shard would
/// then write tiny SSTables while idle shards keep the memory. So <see cref="TryMakeRoom"/> acts earlier, and flushes the largest
/// memtable. It also makes writers wait, which the manager could do only by blocking their threads.</para>
/// </remarks>
internal sealed class RocksDbResources : IAddOnResources
{
    private const long CacheBytesMin = 64 * 1024, WriteBufferBytesMin = 1024 * 1024;
    private const int OnlyTickers = 1, RefillMicroseconds = 100_000, Fairness = 10;
    private const uint CacheMissTicker = 0, CacheHitTicker = 1;

    private readonly Lock _gate = new(), _makingRoom = new();
    private readonly object _progress = new();      // a monitor: stalled writers wait on it
    private readonly nint _cache, _writeBuffers, _limiter;
    private readonly long _cacheCapacity;
    private RocksDbHandle[] _databases = [];
    private (long Hits, long Misses) _taken;
    private int _references = 1, _progressCount;

    public RocksDbResources(StorageResourceOptions options)
    {
        WriteBufferBytes = Math.Max(options.WriteBufferBytes, WriteBufferBytesMin);
        BackgroundJobs = options.BackgroundJobs;
        _cacheCapacity = Math.Max(options.BlockCacheBytes, CacheBytesMin);
        _cache = rocksdb_cache_create_hyper_clock((nuint)_cacheCapacity, entryBytes: 0);
        _writeBuffers = rocksdb_write_buffer_manager_create((nuint)WriteBufferBytes, mayStall: 0);
        if (options.CompactionBytesPerSecond > 0)
            _limiter = rocksdb_ratelimiter_create(options.CompactionBytesPerSecond, RefillMicroseconds, Fairness);

        // One set of counters serves all engines, because each set takes more than half a megabyte.
        BaseOptions = rocksdb_options_create();
        rocksdb_options_enable_statistics(BaseOptions);
        rocksdb_options_set_statistics_level(BaseOptions, OnlyTickers);
        nint table = rocksdb_block_based_options_create();
        rocksdb_block_based_options_set_block_cache(table, _cache);
        rocksdb_options_set_block_based_table_factory(BaseOptions, table);
        rocksdb_block_based_options_destroy(table);
        rocksdb_options_set_write_buffer_manager(BaseOptions, _writeBuffers);
        if (_limiter != 0)
            rocksdb_options_set_ratelimiter(BaseOptions, _limiter);
    }

    public long WriteBufferBytes { get; }

    public int BackgroundJobs { get; }

    /// <summary>Native options that refer to the shared objects. Each engine starts from a copy.</summary>
    public nint BaseOptions { get; }

    public long CacheBytes => (long)rocksdb_cache_get_usage(_cache);

    public (long Hits, long Misses) CacheReads => (
        (long)rocksdb_options_statistics_get_ticker_count(BaseOptions, CacheHitTicker),
        (long)rocksdb_options_statistics_get_ticker_count(BaseOptions, CacheMissTicker));

    /// <summary>Whether a write may proceed without <see cref="TryMakeRoom"/>.</summary>
    public bool HasRoom => UsedBytes < WriteBufferBytes && ActiveBytes < WriteBufferBytes / 4 * 3;

    /// <summary>A number that changes with each <see cref="SignalProgress"/>.</summary>
    public int ProgressCount => Volatile.Read(ref _progressCount);

    private long UsedBytes => (long)rocksdb_write_buffer_manager_memory_usage(_writeBuffers);

    /// <summary>The size of the memtables that are not being flushed.</summary>
    private long ActiveBytes => (long)rocksdb_write_buffer_manager_mutable_memtable_memory_usage(_writeBuffers);

    /// <summary>Returns the node's resources, or new ones for an engine that is opened alone. The caller disposes them.</summary>
    public static RocksDbResources Of(StorageResources? node)
    {
        if (node is null)
            return new RocksDbResources(new StorageResourceOptions());
        RocksDbResources shared = (RocksDbResources)node.GetAddOn(static options => new RocksDbResources(options));
        lock (shared._gate)
        {
            ObjectDisposedException.ThrowIf(shared._references == 0, node);
            shared._references++;
        }

        return shared;
    }

    /// <summary>Whether that many more bytes may be pinned in the cache, where they can take a quarter. The call walks the cache.</summary>
    public bool MayPin(long bytes) => (long)rocksdb_cache_get_pinned_usage(_cache) + bytes < _cacheCapacity / 4;

    public void Add(RocksDbHandle database)
    {
        lock (_gate)
            _databases = [.. _databases, database];
    }

    public void Remove(RocksDbHandle database)
    {
        lock (_gate)
            _databases = Array.FindAll(_databases, other => other != database);
    }

    /// <summary>Wakes the stalled writers of all engines, because a flush of one makes room for the others.</summary>
    public void SignalProgress()
    {
        lock (_progress)
        {
            _progressCount++;
            Monitor.PulseAll(_progress);
        }
    }

    /// <summary>Blocks until <see cref="ProgressCount"/> differs from a value that was read earlier, or for at most a while.</summary>
    public void WaitForProgress(int seen, TimeSpan limit)
    {
        lock (_progress)
        {
            if (_progressCount == seen)
                Monitor.Wait(_progress, limit);
        }
    }

    /// <summary>Starts a flush if the write buffers are nearly full.</summary>
    /// <returns>False if the writer has to wait for a flush that is under way.</returns>
    public bool TryMakeRoom()
    {
        if (HasRoom)
            return true;
        RocksDbHandle[] databases = Array.FindAll(Volatile.Read(ref _databases), static database => database.Events.CanFlush);
        lock (_makingRoom)
        {
            if (ActiveBytes >= WriteBufferBytes / 4 * (UsedBytes < WriteBufferBytes ? 3 : 2))
                databases.MaxBy(static database => database.TryRead("rocksdb.cur-size-active-mem-table"u8))?.TryStartFlush();
        }

        // Without a flush, waiting would not help: the memory is held by open iterators, or by an engine on a full disk.
        return UsedBytes < WriteBufferBytes
            || !Array.Exists(databases, static database => database.TryRead("rocksdb.num-immutable-mem-table"u8) > 0);
    }

    /// <summary>Returns the cache reads since the last call, so that the statistics of a node's engines add up to the node's.</summary>
    public (long Hits, long Misses) TakeCacheReads()
    {
        lock (_gate)
        {
            (long hits, long misses) = _taken;
            _taken = CacheReads;
            return (_taken.Hits - hits, _taken.Misses - misses);
        }
    }

    /// <summary>Releases one reference.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            if (--_references > 0)
                return;
        }

        rocksdb_options_destroy(BaseOptions);
        rocksdb_write_buffer_manager_destroy(_writeBuffers);
        rocksdb_cache_destroy(_cache);
        if (_limiter != 0)
            rocksdb_ratelimiter_destroy(_limiter);
    }
}
