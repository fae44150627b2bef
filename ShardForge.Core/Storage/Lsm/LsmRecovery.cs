using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Wal;

namespace ShardForge.Storage.Lsm;

/// <summary>Crash recovery: brings a directory to a state in which all data is in SSTables and no write-ahead log is needed.</summary>
/// <remarks>
/// 1. CURRENT names the manifest, which lists the SSTables. Each SSTable must exist and have its recorded length.
/// 2. The logs are read. No existing file has been changed so far, and corruption throws.
/// 3. The logs' operations are written to level 0 SSTables. One edit adds these and makes the logs obsolete. A crash before that edit
/// leaves unreferenced SSTables, and the logs intact.
/// 4. Unreferenced files are deleted.
/// <para>The directory is already locked and its marker checked. Runs once, on the thread that opens the engine.</para>
/// </remarks>
internal sealed class LsmRecovery(LsmEnvironment environment, LsmContents contents, TableOutputs outputs)
{
    private readonly LsmFiles _files = environment.Files;
    private readonly IFileSystem _fileSystem = environment.FileSystem;

    /// <summary>
    /// Recovers or creates the engine. Sets the contents' version set early, so that the caller can dispose it after a failure.
    /// </summary>
    /// <returns>The number of operations replayed from logs.</returns>
    public long Run(CancellationToken cancellationToken)
    {
        List<(string Path, LsmFileKind Kind, ulong Number)> found = _files.List();
        long replayed = 0;
        if (_fileSystem.FileExists(Path.Combine(_files.Directory, CurrentFile.Name)))
            replayed = RecoverExisting(found, cancellationToken);
        else
            CreateNew(found);

        cancellationToken.ThrowIfCancellationRequested();
        RemoveUnnamed(found);
        return replayed;
    }

    private void CreateNew(List<(string Path, LsmFileKind Kind, ulong Number)> found)
    {
        // An interrupted first open leaves at most a manifest, because SSTables and logs are created after CURRENT.
        foreach ((string path, LsmFileKind kind, _) in found)
        {
            if (kind == LsmFileKind.Manifest)
                continue;
            string current = Path.Combine(_files.Directory, CurrentFile.Name);
            throw new CorruptionException(current, 0, $"it is missing, and {Path.GetFileName(path)} says that it was there.");
        }

        int suffixBytes = environment.Context.VersionSuffixBytes;
        if (suffixBytes is < 0 or > StorageBatch.KeyBytesMax)
        {
            throw new ConfigurationException(
                nameof(StorageEngineContext.VersionSuffixBytes),
                $"A version suffix of {suffixBytes:N0} bytes is out of range; allowed are 0 to {StorageBatch.KeyBytesMax:N0}.");
        }

        contents.Versions = VersionSet.Create(_fileSystem, _files.Directory, _files, suffixBytes);
    }

    private long RecoverExisting(List<(string Path, LsmFileKind Kind, ulong Number)> found, CancellationToken cancellationToken)
    {
        (VersionSet versions, ulong manifestNumber, long manifestEnd) = VersionSet.Load(_fileSystem, _files.Directory, _files);
        contents.Versions = versions;
        CleanEnd? clean = CurrentFile.ReadClosed(_fileSystem, _files.Directory);
        if (clean is { } end && end.ManifestNumber == manifestNumber && manifestEnd < end.ManifestEnd)
        {
            throw new CorruptionException(Path.Combine(_files.Directory, ManifestFormat.FileName(manifestNumber)), manifestEnd,
                $"valid edits end here, and there were {end.ManifestEnd:N0} bytes when it was closed.");
        }

        CheckTables(versions.Current);
        ulong firstLog = versions.LogNumber;
        ulong[] logs = [.. found.Where(static file => file.Kind == LsmFileKind.Log)
            .Select(static file => file.Number).Where(number => number >= firstLog).Order()];
        if (clean is { LogNumber: > 0 } closed && closed.LogNumber >= firstLog && closed.ManifestNumber == manifestNumber
            && !logs.Contains(closed.LogNumber))
        {
            string path = _files.LogPath(closed.LogNumber);
            throw new CorruptionException(path, 0, "the log is missing; it was there when the engine was closed.");
        }

        foreach ((_, _, ulong number) in found)
            versions.NoteFileNumber(number);

        VersionEdit edit = new() { LastSequence = versions.LastSequence };
        long replayed = 0;
        try
        {
            (ulong, long)? cleanLog = clean is { LogNumber: > 0 } known ? (known.LogNumber, known.LogEnd) : null;
            replayed = ReplayLogs(logs, cleanLog, edit, cancellationToken);

            // After a clean close, only a promise record can follow the fsynced part of the manifest.
            bool isDurable = clean is { } seen && seen.ManifestNumber == manifestNumber
                && seen.ManifestEnd + ManifestFormat.RecordHeaderBytes >= manifestEnd;
            versions.Continue(manifestNumber, manifestEnd, isDurable);
            if (logs.Length > 0)
            {
                if (edit.Added.Count > 0)
                    outputs.SyncDirectory();
                edit.LogNumber = versions.NewFileNumber();
                environment.Counters.AddDiskBytes(versions.Apply(edit, static version => version.Release()));
            }
        }
        catch
        {
            outputs.Delete(edit);
            throw;
        }

        return replayed;
    }

    private void CheckTables(LsmVersion version)
    {
        foreach (TableFile[] level in version.Levels)
        {
            foreach (TableFile table in level)
                _files.Check(table);
        }
    }

    private long ReplayLogs(ulong[] logs, (ulong, long)? cleanLog, VersionEdit edit, CancellationToken cancellationToken)
    {
        long replayed = 0;
        Memtable memtable = contents.NewMemtable(logNumber: 0);
        try
        {
            new WalRecovery(_fileSystem, _files.Directory).Run(logs, contents.Versions.LastSequence + 1, cleanLog, (sequence, payload) =>
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (memtable.UsedBytes >= environment.Shared.MemtableBytes(environment.Options))
                {
                    outputs.WriteMemtable(memtable, edit);
                    memtable.Release();
                    memtable = contents.NewMemtable(logNumber: 0);
                }

                int count = memtable.Apply(payload, sequence);
                edit.LastSequence = memtable.LastSequence;
                replayed += count;
                return count;
            });
            if (!memtable.IsEmpty)
                outputs.WriteMemtable(memtable, edit);
        }
        finally
        {
            memtable.Release();
        }

        return replayed;
    }

    private void RemoveUnnamed(List<(string Path, LsmFileKind Kind, ulong Number)> found)
    {
        VersionSet versions = contents.Versions;
        HashSet<ulong> tables = [.. versions.Current.Levels.SelectMany(level => level).Select(table => table.Number)];
        foreach ((string path, LsmFileKind kind, ulong number) in found)
        {
            bool named = kind switch
            {
                LsmFileKind.Table => tables.Contains(number),
                LsmFileKind.Log => number >= versions.LogNumber,
                _ => number == versions.ManifestNumber,
            };
            if (!named)
                _fileSystem.Delete(path);
        }
    }
}
