using ShardForge.Storage.Lsm.Verify;

namespace ShardForge.Storage;

public static partial class StorageEngines
{
    /// <summary>
    /// Checks an <c>lsm</c> or <c>rocksdb</c> directory for corruption: verifies every checksum and that the files are consistent with each
    /// other. Changes nothing.
    /// </summary>
    /// <param name="directory">The directory of an engine that is not open.</param>
    /// <param name="cancellationToken">Cancels the check.</param>
    /// <returns>Every problem found, with file and offset. Corruption is reported in the result, not thrown.</returns>
    /// <exception cref="ConfigurationException">The directory is missing, in use, of another engine, or of a newer format.</exception>
    public static Task<StorageVerification> VerifyAsync(string directory, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(directory);
        return VerifyAsync(new StorageEngineContext { Directory = directory }, cancellationToken);
    }

    /// <summary>Checks an <c>lsm</c> or <c>rocksdb</c> directory on a given file system for corruption. Changes nothing.</summary>
    /// <param name="context">Supplies the directory and the file system. The engine must not be open.</param>
    /// <param name="cancellationToken">Cancels the check.</param>
    public static Task<StorageVerification> VerifyAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(context);
        ArgumentException.ThrowIfNullOrEmpty(context.Directory);
        DirectoryCheck check = new(context.FileSystem, context.Directory, cancellationToken) { Objects = context.Resources?.Cold?.Objects };
        return RunAsync($"verify {context.Name}", () => IsRocksDb(context)
            ? AddOnEngines.RocksDbFor(context.Directory).Verify(context.FileSystem, context.Directory, cancellationToken)
            : check.Verify());
    }

    /// <summary>
    /// Salvages the intact data of a corrupt <c>lsm</c> directory into a new directory that can be opened. The original is not changed.
    /// </summary>
    /// <remarks>
    /// SSTables are salvaged block by block. Write-ahead logs are salvaged up to the first corruption, because later writes may depend on
    /// the missing ones. A tombstone in a lost block is lost too, so the value that it deleted can reappear. Without the manifest, that can
    /// also happen if the directory still has an SSTable that a compaction had replaced, and an ingested SSTable that no compaction has
    /// rewritten counts as older than all others.
    /// </remarks>
    /// <param name="directory">The directory of an engine that is not open.</param>
    /// <param name="targetDirectory">A missing or empty directory that receives the repaired copy.</param>
    /// <param name="cancellationToken">Cancels the repair and removes the partial copy.</param>
    /// <exception cref="ConfigurationException">The directory is missing, in use, of another engine, or of a newer format.</exception>
    /// <exception cref="ArgumentException">The target is neither absent nor empty.</exception>
    public static Task<StorageRepair> RepairAsync(string directory, string targetDirectory, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(directory);
        return RepairAsync(new StorageEngineContext { Directory = directory }, targetDirectory, cancellationToken);
    }

    /// <summary>
    /// Salvages the intact data of a corrupt <c>lsm</c> directory on a given file system into a new directory. The original is not changed.
    /// </summary>
    /// <param name="context">Supplies the directory and the file system. The engine must not be open.</param>
    /// <param name="targetDirectory">A missing or empty directory on the same file system.</param>
    /// <param name="cancellationToken">Cancels the repair and removes the partial copy.</param>
    public static Task<StorageRepair> RepairAsync(
        StorageEngineContext context, string targetDirectory, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(context);
        ArgumentException.ThrowIfNullOrEmpty(context.Directory);
        ArgumentException.ThrowIfNullOrEmpty(targetDirectory);
        return RunAsync($"repair {context.Name}", () => IsRocksDb(context)
            ? throw new ConfigurationException("StorageEngine", $"{context.Directory} belongs to the engine 'rocksdb', whose corrupt files "
                + "cannot be salvaged. Rebuild the node from its peers, or restore a backup. Nothing was changed.")
            : new DirectoryRepair(context, targetDirectory, cancellationToken).Run());
    }

    /// <summary>Whether RocksDB wrote a directory. If the marker is corrupt, RocksDB's subdirectory tells.</summary>
    private static bool IsRocksDb(StorageEngineContext context) => EngineMarker.FindName(context.FileSystem, context.Directory!) is { } name
        ? name is AddOnEngines.RocksDbName
        : context.FileSystem.DirectoryExists(Path.Combine(context.Directory!, AddOnEngines.RocksDbName));

    /// <summary>Runs long blocking work on a dedicated thread.</summary>
    private static async Task<T> RunAsync<T>(string name, Func<T> work)
    {
        StorageThreads threads = new();
        await using (threads.ConfigureAwait(false))
        {
            T result = default!;
            await threads.RunAsync(name, () => result = work()).ConfigureAwait(false);
            return result;
        }
    }
}
