using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// The state that all components of one LSM engine use: options, files, counters, the node's shared resources, the two latches and the
/// disposed flag.
/// </summary>
internal sealed class LsmEnvironment : IDisposable
{
    private readonly StorageResources? _ownResources;
    private int _disposed;

    /// <param name="context">The engine's directory and the node's services.</param>
    /// <param name="options">The engine's settings.</param>
    /// <param name="scheduleDeletes">Called when an obsolete file is queued for deletion. Must not block.</param>
    public LsmEnvironment(StorageEngineContext context, LsmOptions options, Action scheduleDeletes)
    {
        Context = context;
        Options = context.ScannedPrefix.IsEmpty ? options : options with { ShortLived = KeyRange.Prefix(context.ScannedPrefix) };
        Logger = GuardedLoggers.Of(context.LoggerFactory).CreateLogger("ShardForge.Storage.Lsm");
        _ownResources = context.Resources is null ? new StorageResources() : null;
        Shared = (context.Resources ?? _ownResources!).Lsm;
        Shared.AddEngine(Counters);
        Files = new LsmFiles(context.FileSystem, context.Directory!, Shared.Cache, Counters, scheduleDeletes, Shared);
        Room = new JobRoom(this);
    }

    public StorageEngineContext Context { get; }

    public LsmOptions Options { get; }

    public ILogger Logger { get; }

    public LsmShared Shared { get; }

    public LsmFiles Files { get; }

    public JobRoom Room { get; }

    public IFileSystem FileSystem => Context.FileSystem;

    /// <summary>The engine's name in messages and thread names.</summary>
    public string Name => Context.Name;

    /// <summary>
    /// The engine name in the directory marker. An engine with a TTL has its own name, because it stores values in a different format.
    /// </summary>
    public string MarkerName => Options.TimeToLive is null ? LsmEngine.EngineName : LsmEngine.ExpiringEngineName;

    /// <summary>The format version in the directory's marker, once the engine has read it.</summary>
    public uint MarkerVersion { get; set; }

    /// <summary>Whether new SSTables get format 3. A node decides that for its replicas, and the marker for a standalone engine.</summary>
    public bool WritesPartitioned => Context.MayPartitionTables?.Invoke() ?? MarkerVersion >= LsmEngine.FormatVersion;

    public LsmCounters Counters { get; } = new();

    public CompactionCounters CompactionCounters { get; } = new();

    public SnapshotList Snapshots { get; } = new();

    /// <summary>Dedicated threads for long blocking jobs that must not delay flushes.</summary>
    public StorageThreads Threads { get; } = new();

    /// <summary>Cancelled once the dispose has begun.</summary>
    public CancellationTokenSource Stop { get; } = new();

    /// <summary>The lock that serializes writers. Taken before the gate.</summary>
    public object WriteLatch { get; } = new();

    /// <summary>The lock for the lists and flags of background work. No I/O or continuation runs under it.</summary>
    public Lock Gate { get; } = new();

    public bool IsDisposed => Volatile.Read(ref _disposed) != 0;

    /// <summary>Marks the engine as disposed, so that further calls throw.</summary>
    /// <returns>False if it was already marked.</returns>
    public bool TryBeginDispose() => Interlocked.Exchange(ref _disposed, 1) == 0;

    public void ThrowIfDisposed() => ObjectDisposedException.ThrowIf(IsDisposed, typeof(IStorageEngine));

    /// <summary>Unregisters the engine from the shared resources. Called after everything else has stopped.</summary>
    public void Dispose()
    {
        Shared.RemoveEngine(Counters);
        _ownResources?.Dispose();
        Stop.Dispose();
    }
}
