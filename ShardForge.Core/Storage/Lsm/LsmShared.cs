using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// The resources that all LSM engines of a node share: block cache, memtable memory, background workers and compaction rate limit.
/// </summary>
internal sealed class LsmShared : IDisposable
{
    /// <summary>The smallest memtable worth flushing, however many engines share the budget.</summary>
    private const long MemtableBytesMin = 64 * 1024;

    /// <summary>
    /// The most free chunks to pool: half of a default memtable. The pool's thread pre-faults the rest on demand, so holding more would
    /// only waste memory.
    /// </summary>
    private const int ChunksKeptMax = 16;

    /// <summary>A compaction needs buffers, so a node with little memory does not run one on each of many CPUs.</summary>
    private const long WriteBufferBytesPerCompaction = 8 * 1024 * 1024;

    private readonly long _writeBufferBytes;
    private readonly Lock _gate = new();
    private readonly HashSet<LsmCounters> _engines = [];
    private long _earlierHits, _earlierMisses;    // the block cache counts of engines that have been closed
    private int _engineCount;
    private long _queuedReads, _activeBytes;

    public LsmShared(StorageResourceOptions options, long spareBytesMax = long.MaxValue, LongWork? cpus = null)
    {
        _writeBufferBytes = options.WriteBufferBytes;
        DirectReads = options.DirectReads;
        Cache = new BlockCache(options.BlockCacheBytes);
        long spareBytes = Math.Min(options.WriteBufferBytes, spareBytesMax);
        Chunks = new NativeChunkPool((int)Math.Min(ChunksKeptMax, spareBytes / NativeChunkPool.ChunkBytes));
        long idleCompactions = cpus is null || options.AreJobsChosen
            ? 0 : Math.Min(cpus.Cpus, options.WriteBufferBytes / WriteBufferBytesPerCompaction);
        Workers = new BackgroundWorkers(options.BackgroundJobs, cpus, (int)idleCompactions);
        CompactionThrottle = new(cpus ?? new LongWork(Environment.ProcessorCount), static () => ThreadPool.PendingWorkItemCount > 0);
        TableBuffers = new TableBufferPool(options.BackgroundJobs);
        RateLimit = RateLimiter.WithoutFirstBurst(options.CompactionBytesPerSecond);
    }

    public BlockCache Cache { get; }

    public NativeChunkPool Chunks { get; }

    public BackgroundWorkers Workers { get; }

    public TableBufferPool TableBuffers { get; }

    public RateLimiter RateLimit { get; }

    public CompactionThrottle CompactionThrottle { get; }

    /// <inheritdoc cref="StorageResourceOptions.DirectReads"/>
    public bool DirectReads { get; }

    /// <summary>Whether an SSTable is read through the page cache although <see cref="DirectReads"/> is set.</summary>
    public bool IsDirectRefused { get; set; }

    /// <summary>The number of blocks and read-ahead windows that were read asynchronously.</summary>
    public long QueuedReads => Interlocked.Read(ref _queuedReads);

    /// <inheritdoc cref="StorageResources.Cold"/>
    public ColdTier? Cold { get; init; }

    /// <summary>Called when a background job finds the disk full.</summary>
    public Action? DiskIsFull { get; init; }

    /// <inheritdoc cref="StorageResources.DiskMarginBytes"/>
    public long DiskMarginBytes { get; init; }

    /// <inheritdoc cref="StorageResources.NeedsSpace"/>
    public Func<bool> NeedsSpace { get; init; } = static () => false;

    /// <inheritdoc cref="StorageResources.LogNeeds"/>
    public Func<long> LogNeeds { get; init; } = static () => 0;

    /// <inheritdoc cref="StorageResources.JobEnded"/>
    public Action<Exception?>? JobEnded { get; init; }

    /// <summary>The block cache hits and misses of all engines, including closed ones.</summary>
    public (long Hits, long Misses) CacheReads
    {
        get
        {
            lock (_gate)
            {
                (long hits, long misses) = (_earlierHits, _earlierMisses);
                foreach (LsmCounters engine in _engines)
                {
                    hits += engine.BlockCacheHits;
                    misses += engine.BlockCacheMisses;
                }

                return (hits, misses);
            }
        }
    }

    public void CountQueuedReads(int count) => Interlocked.Add(ref _queuedReads, count);

    public void AddEngine(LsmCounters counters)
    {
        lock (_gate)
        {
            _engines.Add(counters);
            Volatile.Write(ref _engineCount, _engines.Count);
        }
    }

    public void RemoveEngine(LsmCounters counters)
    {
        lock (_gate)
        {
            Invariant.Require(_engines.Remove(counters));
            CountActive(counters, bytes: 0);
            _earlierHits += counters.BlockCacheHits;
            _earlierMisses += counters.BlockCacheMisses;
            Volatile.Write(ref _engineCount, _engines.Count);
        }
    }

    /// <summary>
    /// Returns the size at which an engine starts a new memtable, chosen so that the active and immutable memtables of all engines fit in
    /// the budget.
    /// </summary>
    public long MemtableBytes(LsmOptions options)
    {
        long share = _writeBufferBytes / (Math.Max(1, Volatile.Read(ref _engineCount)) * (1L + options.ImmutableMemtablesMax));
        return Math.Min(options.MemtableBytes, Math.Max(share, MemtableBytesMin));
    }

    /// <summary>Like <see cref="MemtableBytes(LsmOptions)"/>, but lets a busy engine use what the others leave unused.</summary>
    /// <remarks>
    /// One shard often takes all writes of a database. Equally busy engines are half full on average, so an engine may grow until all
    /// active memtables together have that size. It is back at its equal share as soon as the others fill theirs.
    /// </remarks>
    public long MemtableBytes(LsmOptions options, LsmCounters engine, long activeBytes)
    {
        if (activeBytes - engine.CountedActiveBytes >= MemtableBytesMin)
            CountActive(engine, activeBytes);
        long ofOthers = Volatile.Read(ref _activeBytes) - engine.CountedActiveBytes;
        long unused = (_writeBufferBytes / (2 * (1L + options.ImmutableMemtablesMax))) - ofOthers;
        return Math.Clamp(unused, MemtableBytes(options), options.MemtableBytes);
    }

    /// <summary>Notes the size of an engine's active memtable.</summary>
    public void CountActive(LsmCounters engine, long bytes)
    {
        Interlocked.Add(ref _activeBytes, bytes - engine.CountedActiveBytes);
        engine.CountedActiveBytes = bytes;
    }

    public void Dispose()
    {
        Workers.Dispose();
        TableBuffers.Dispose();
        Cache.Dispose();
        Chunks.Dispose();
    }
}
