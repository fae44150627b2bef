using ShardForge.Common;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.TimeToLive;

namespace ShardForge.Storage;

public static partial class StorageEngines
{
    /// <summary>
    /// Returns a factory for the default engine, a log-structured merge tree (LSM) with memtables, SSTables and, by default, leveled
    /// compaction.
    /// </summary>
    /// <param name="options">The settings, or null for the defaults.</param>
    /// <exception cref="ConfigurationException">A setting is out of range.</exception>
    public static IStorageEngineFactory Lsm(LsmOptions? options = null)
    {
        LsmOptions chosen = options ?? new LsmOptions();
        chosen.Validate();
        return new LsmEngineFactory(chosen);
    }
}

/// <summary>Opens <see cref="LsmEngine"/>s. Without a directory their files are in memory and end with the engine.</summary>
internal sealed class LsmEngineFactory(LsmOptions options) : IStorageEngineFactory, IStoredFormat
{
    public string Name => LsmEngine.EngineName;

    public bool UsesFileSystem => true;

    public void CheckFormat(IFileSystem files, string directory)
    {
        EngineMarker.Check(files, directory, LsmEngine.EngineName, LsmEngine.FormatVersion);
        LsmFiles.CheckFormat(files, directory);
    }

    public ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
        OpenAsync(new StorageEngineContext { Directory = directory }, cancellationToken);

    public ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(context);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<IStorageEngine>(cancellationToken);
        StorageEngineContext chosen = context.Directory is null
            ? context with { Directory = Path.GetFullPath("/lsm"), FileSystem = new InMemoryFileSystem(), WriteAheadLog = false }
            : context;

        if (options.TimeToLive is not null)
        {
            if (context.VersionSuffixBytes > 0)
                throw new ConfigurationException(
                    $"{nameof(LsmOptions)}.{nameof(LsmOptions.TimeToLive)}",
                    $"{nameof(LsmOptions)}.{nameof(LsmOptions.TimeToLive)} is for engines that are opened on their own, without versions: "
                    + "the replicas of a node would expire values at different moments.");
            return new(ExpiringEngine.Open(chosen, options, cancellationToken));
        }

        // Opening is synchronous file I/O, and runs on the caller's thread.
        return new(LsmEngine.Open(chosen, options, cancellationToken));
    }
}
