using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>The engine of a replica: one open generation, which an installed snapshot replaces by the next (R33).</summary>
/// <remarks><code>
/// shards/&lt;replica&gt;/1/     the engine that counts; the node log says which one that is
/// shards/&lt;replica&gt;/2/     a snapshot that is being received, or was not installed before a crash: removed at the next open
/// </code>
/// Threads: any thread may enter the engine and read it; only the apply loop replaces it.</remarks>
internal sealed class EngineGenerations(ShardReplicaOptions options, EngineHandle first)
{
    private EngineHandle _handle = first;

    /// <summary>
    /// The present generation, for work that may take long: it does not enter it, and has to expect that the engine is closed.
    /// </summary>
    public EngineHandle Handle => Volatile.Read(ref _handle);

    /// <summary>The present generation's engine, for the apply loop, under which nobody closes it.</summary>
    public IStorageEngine Present => _handle.Engine;

    /// <summary>
    /// Whether the engine's compactions drop old versions, and keys of other shards, by themselves (<see cref="VersionFilter"/>).
    /// </summary>
    public bool CollectsInCompactions => Present is Storage.Lsm.LsmEngine;

    /// <summary>False: it is being closed. Otherwise <see cref="EngineHandle.Exit"/> must follow.</summary>
    public bool TryEnter([NotNullWhen(true)] out EngineHandle? engine)
    {
        // The handle is replaced at most once between two looks: by a snapshot, and then this replica does not lead.
        engine = Volatile.Read(ref _handle);
        if (engine.TryEnter())
            return true;
        engine = null;
        return false;
    }

    /// <summary>Readers are let in again, to another generation.</summary>
    public void Replace(EngineHandle next) => Volatile.Write(ref _handle, next);

    /// <summary>Refuses readers from here on, waits for those inside, closes the engine.</summary>
    public ValueTask CloseAsync() => _handle.CloseAsync();

    /// <summary>Makes what is applied durable.</summary>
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

    /// <summary>What the engine has made durable without being asked, at the least. Zero: it does not tell.</summary>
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

    /// <summary>Null: the engine is closed.</summary>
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

    /// <summary>Null: the engine lives in memory.</summary>
    public string? GetDirectory(long generation) => DirectoryOf(options, generation);

    /// <summary>Removes the folders of generations that count no more.</summary>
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
        StorageEngineContext context = new()
        {
            Directory = DirectoryOf(options, generation),
            FileSystem = options.FileSystem,
            Resources = options.Resources,
            TimeProvider = options.TimeProvider,
            LoggerFactory = options.LoggerFactory,
            Name = $"{options.NodeId}/shard-{options.Shard}",
            VersionSuffixBytes = MvccKey.SuffixBytes,
            WriteAheadLog = false,
            Instruments = options.Instruments,
            CompactionFilter = new VersionFilter(options.Shard, new ShardShape(options.Epoch, options.Slots, options.PartitionRule)),
        };
        return new EngineHandle(await options.StorageEngine.OpenAsync(context, cancellationToken).ConfigureAwait(false), generation);
    }

    private static string? DirectoryOf(ShardReplicaOptions options, long generation) =>
        options.Directory is { } directory ? Path.Combine(directory, generation.ToString(CultureInfo.InvariantCulture)) : null;
}
