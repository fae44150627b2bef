using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using ShardForge.Mvcc;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>
/// Owns a replica's storage engine. Installing a Raft snapshot replaces the engine's directory with a new generation (R33).
/// </summary>
/// <remarks><code>
/// shards/&lt;replica&gt;/1/     the current engine; the node log records its generation
/// shards/&lt;replica&gt;/2/     a snapshot that is being received, or was not installed before a crash: removed at the next open
/// </code>
/// Threads: any thread may enter the engine and read it; only the apply loop replaces it.
/// </remarks>
internal sealed class EngineGenerations(ShardReplicaOptions options, EngineHandle first)
{
    private EngineHandle _handle = first;

    /// <summary>
    /// The current generation, without entering it. Long-running work uses this and must expect the engine to be closed under it.
    /// </summary>
    public EngineHandle Handle => Volatile.Read(ref _handle);

    /// <summary>The current engine, for the apply loop, during which nobody closes it.</summary>
    public IStorageEngine Current => _handle.Engine;

    /// <summary>
    /// Whether the engine's compactions drop old versions, and keys of other shards, by themselves (<see cref="VersionFilter"/>).
    /// </summary>
    public bool CollectsInCompactions => Current is Storage.Lsm.LsmEngine;

    /// <summary>
    /// Enters the engine for a read. Returns false if it is being closed; otherwise call <see cref="EngineHandle.Exit"/> afterwards.
    /// </summary>
    public bool TryEnter([NotNullWhen(true)] out EngineHandle? engine)
    {
        // No retry is needed: the handle closes only for a snapshot or at shutdown, and then this replica is not the leader.
        engine = Volatile.Read(ref _handle);
        if (engine.TryEnter())
            return true;
        engine = null;
        return false;
    }

    /// <summary>Switches to a new generation, which admits readers again.</summary>
    public void Replace(EngineHandle next) => Volatile.Write(ref _handle, next);

    /// <summary>Refuses new readers, waits for the current ones, and closes the engine.</summary>
    public ValueTask CloseAsync() => _handle.CloseAsync();

    /// <summary>Makes all applied entries durable in the engine.</summary>
    public async ValueTask FlushAsync(CancellationToken cancellationToken)
    {
        if (!TryEnter(out EngineHandle? engine))
            return;
        try
        {
            await engine.Engine.FlushAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Returns the applied index that the engine has already made durable on its own, or zero if the engine cannot tell.</summary>
    public async ValueTask<LogIndex> ReadFlushedIndexAsync(CancellationToken cancellationToken)
    {
        if (!TryEnter(out EngineHandle? engine))
            return default;
        try
        {
            return engine.Engine is Storage.Lsm.LsmEngine lsm
                && await lsm.GetFlushedAsync(ReplicaStateRecord.Key, cancellationToken).ConfigureAwait(false) is { } value
                ? ReplicaStateRecord.Read(value).AppliedIndex
                : default;
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Returns the engine's statistics, or null if it is closed.</summary>
    public StorageStatistics? GetStatistics()
    {
        if (!TryEnter(out EngineHandle? engine))
            return null;
        try
        {
            return engine.Engine.GetStatistics();
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Returns a generation's directory, or null if the engine is in memory.</summary>
    public string? GetDirectory(long generation) => DirectoryOf(options, generation);

    /// <summary>Deletes the directories of obsolete generations.</summary>
    public void Remove(Func<long, bool> isOver)
    {
        if (options.Directory is not { } directory)
            return;
        foreach (string path in options.FileSystem.ListDirectories(directory))
        {
            string name = Path.GetFileName(path);
            if (long.TryParse(name, NumberStyles.None, CultureInfo.InvariantCulture, out long generation) && isOver(generation))
                options.FileSystem.DeleteDirectory(path);
        }
    }

    /// <summary>Opens the engine of a generation.</summary>
    public static async ValueTask<EngineHandle> OpenAsync(ShardReplicaOptions options, long generation, CancellationToken cancellationToken)
    {
        StorageEngineContext context = ContextOf(options, DirectoryOf(options, generation)) with
        {
            CompactionFilter = new VersionFilter(options.Shard, new ShardShape(options.Epoch, options.Slots, options.PartitionRule)),
            ScannedPrefix = StagedKey.All.Start,
        };
        IStorageEngine engine = await options.StorageEngine.OpenAsync(context, cancellationToken).ConfigureAwait(false);
        return new EngineHandle(engine, generation, options.Damaged);
    }

    /// <summary>Returns the context in which an engine of the replica opens, without the compaction filter.</summary>
    public static StorageEngineContext ContextOf(ShardReplicaOptions options, string? directory) => new()
    {
        Directory = directory,
        FileSystem = options.FileSystem,
        Resources = options.Resources,
        TimeProvider = options.TimeProvider,
        LoggerFactory = options.LoggerFactory,
        Name = $"{options.NodeId}/shard-{options.Shard}",
        VersionSuffixBytes = MvccKey.SuffixBytes,
        WriteAheadLog = false,
        Instruments = options.Instruments,
        MayPartitionTables = static () => true,
    };

    private static string? DirectoryOf(ShardReplicaOptions options, long generation) =>
        options.Directory is { } directory ? Path.Combine(directory, generation.ToString(CultureInfo.InvariantCulture)) : null;
}
