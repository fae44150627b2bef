using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm;

/// <summary>Writes checkpoints. SSTables are immutable, so a hard link serves as a copy.</summary>
/// <remarks>
/// The write order is SSTables, manifest, CURRENT, engine marker, directory fsync. A crash before the marker leaves a directory that no
/// engine opens.
/// </remarks>
internal sealed class LsmCheckpoint(LsmEnvironment environment, LsmContents contents, WritePath writes, LsmHealth health)
{
    private readonly IFileSystem _fileSystem = environment.FileSystem;

    /// <summary>Writes a checkpoint that contains all earlier writes.</summary>
    /// <param name="directory">A missing or empty directory.</param>
    /// <param name="cancellationToken">Cancels the checkpoint and removes the partial copy.</param>
    public async Task WriteAsync(string directory, CancellationToken cancellationToken)
    {
        await writes.FlushMemtableAsync(cancellationToken).ConfigureAwait(false);
        LsmVersion version;
        lock (environment.Gate)
        {
            environment.ThrowIfDisposed();
            health.ThrowIfFailed();
            version = contents.Versions.Current;
            Invariant.Require(version.TryAddReference());
        }

        try
        {
            // Use a dedicated thread: without hard links every file is copied, and flushes must not wait for that. The wait is not
            // cancellable, because the thread itself observes the token and removes the partial copy before the task ends.
            await environment.Threads.RunAsync($"{environment.Name} checkpoint", () =>
                StorageFiles.FillCheckpoint(_fileSystem, directory, () => Fill(directory, version, cancellationToken)))
                .ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw new ObjectDisposedException($"{environment.Name} was disposed during the checkpoint; nothing is left of it.", error);
        }
        catch (Exception error) when (error is not ShardForgeException && Faults.IsTransient(error))
        {
            // Only the checkpoint has failed; the engine is unaffected.
            throw health.Refused(error);
        }
        finally
        {
            version.Release();
        }
    }

    private void Fill(string directory, LsmVersion version, CancellationToken cancellationToken)
    {
        foreach (TableFile[] level in version.Levels)
        {
            foreach (TableFile table in level)
            {
                cancellationToken.ThrowIfCancellationRequested();
                environment.Stop.Token.ThrowIfCancellationRequested();
                string copy = Path.Combine(directory, LsmFiles.TableName(table.Number));
                StorageFiles.LinkOrCopy(_fileSystem, environment.Files.TablePath(table.Number), copy, cancellationToken);
            }
        }

        VersionSet versions = contents.Versions;
        ulong number = versions.NewFileNumber();
        string manifest = Path.Combine(directory, ManifestFormat.FileName(number));
        VersionEdit edit = versions.Snapshot(version, versions.LastSequence, logNumber: number);
        ManifestWriter.Create(_fileSystem, manifest, number, edit).Dispose();
        CurrentFile.Write(_fileSystem, directory, number);
        EngineMarker.Write(_fileSystem, directory, environment.MarkerName, environment.MarkerVersion);
    }
}
