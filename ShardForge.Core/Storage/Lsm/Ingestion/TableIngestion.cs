using ShardForge.Common;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Ingestion;

/// <summary>Ingests external SSTables (bulk load) as one atomic write.</summary>
/// <remarks>
/// 1. The files are verified and hard-linked into the directory.
/// 2. Writers are blocked, and older immutable memtables are flushed as usual.
/// 3. The last active memtable is written to an SSTable here, so that it enters the manifest in the same edit as the ingested files.
/// 4. All ingested files get the next sequence number (stored in the manifest, not in the files). Each goes to the deepest level such that
/// nothing in or above that level overlaps it.
/// 5. One manifest edit commits everything. The sequence number becomes visible, and writers resume.
/// <para>A crash before the edit leaves unreferenced files, and the memtable's data only in the write-ahead log, if there is one. After a
/// transient failure the memtable is flushed as usual.</para>
/// </remarks>
internal sealed class TableIngestion(
    LsmEnvironment environment, LsmContents contents, TableOutputs outputs, MemtableFlusher flusher, WritePath writes,
    CompactionScheduler compactions, LsmHealth health)
{
    private readonly LsmFiles _files = environment.Files;
    private readonly Lock _gate = environment.Gate;

    public async Task RunAsync(string[] paths, CancellationToken cancellationToken)
    {
        health.ThrowIfFailed();
        List<ExternalTable> tables = [];
        string thread = $"{environment.Name} ingest";
        bool done = false;
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(environment.Stop.Token, cancellationToken);
        try
        {
            await environment.Threads.RunAsync(thread, () => LinkTables(paths, tables, stop.Token)).ConfigureAwait(false);
            await writes.BlockWritersAsync(cancellationToken).ConfigureAwait(false);
            try
            {
                Memtable left = await writes.LeaveMemtableAsync(cancellationToken).ConfigureAwait(false);
                await environment.Threads.RunAsync(thread, () => InstallTables(tables, left)).ConfigureAwait(false);
                done = true;
                health.OnProgress();
            }
            finally
            {
                // Resume flushes and writes, whether or not the ingestion succeeded.
                flusher.Resume();
                writes.ResumeWriters();
            }
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw new ObjectDisposedException($"{environment.Name} was disposed during the ingestion; nothing is left of it.", error);
        }
        catch (Exception error) when (error is not ShardForgeException && Faults.IsTransient(error) && !health.IsEditInDoubt)
        {
            throw health.Refused(error);
        }
        finally
        {
            if (!done && !health.IsEditInDoubt)
            {
                foreach (ExternalTable table in tables)
                    _files.DeleteLater(table.Path);
            }
        }
    }

    private void LinkTables(string[] paths, List<ExternalTable> tables, CancellationToken cancellationToken)
    {
        foreach (string path in paths)
        {
            (TableSummary summary, int suffixBytes) =
                ExternalTable.Check(environment.FileSystem, path, environment.Options.TimeToLive is not null, cancellationToken);
            if (suffixBytes != contents.SuffixBytes)
            {
                throw new ArgumentException(
                    $"{path} was written for keys with a version suffix of {suffixBytes} bytes; this engine's have {contents.SuffixBytes}. "
                    + "Nothing was written.", nameof(paths));
            }

            ulong number = contents.Versions.NewFileNumber();
            ExternalTable table = new(number, _files.TablePath(number), summary);
            tables.Add(table);
            TakeFile(path, table.Path, cancellationToken);
        }

        if (!TableRange.AreDisjoint(tables.Select(table => table.ToTable(_files, contents.SuffixBytes))))
            throw new ArgumentException("Two of the tables share a range of keys. Nothing was written.", nameof(paths));
        outputs.SyncDirectory();
    }

    /// <summary>Links or copies a file and fsyncs its content, which the user may not have done. The caller fsyncs the directory.</summary>
    private void TakeFile(string source, string target, CancellationToken cancellationToken)
    {
        IFileSystem files = environment.FileSystem;
        StorageFiles.LinkOrCopy(files, source, target, cancellationToken);
        try
        {
            using IFile file = files.Open(target, FileOpenMode.ReadWrite);
            file.Flush();
        }
        catch (UnauthorizedAccessException)
        {
            // The source is read-only and cannot be opened for fsync, so make a copy.
            files.Delete(target);
            StorageFiles.Copy(files, source, target, cancellationToken);
        }
    }

    private void InstallTables(List<ExternalTable> tables, Memtable left)
    {
        // Writers are blocked, so the sequence number cannot advance until the ingestion ends.
        ulong sequence = Volatile.Read(ref contents.VisibleSequence) + 1;
        VersionEdit edit = new() { LastSequence = sequence }, flushed = new();
        List<CompactionPick> places = [];
        List<TaskCompletionSource> due = [];
        bool done = false;
        try
        {
            if (!left.IsEmpty)
            {
                outputs.WriteMemtable(left, flushed);
                outputs.SyncDirectory();
                edit.Added.AddRange(flushed.Added);
            }

            if (contents.Log is not null)
                edit.LogNumber = contents.Active.LogNumber;
            places = PlaceTables(tables, sequence, edit, flushed);
            StorageBatch range = WholeRange(tables);
            outputs.Apply(edit, version => Install(version, sequence, range, left, due));
            done = true;
        }
        catch (Exception error) when (error is not OperationCanceledException && (!Faults.IsTransient(error) || health.IsEditInDoubt))
        {
            health.Fail(error);
            throw;
        }
        finally
        {
            if (!done)
                outputs.Delete(flushed);
            compactions.GiveBack(places);

            // After a failure, a non-empty memtable stays among the immutable memtables to be flushed.
            if (done || left.IsEmpty)
                left.Release();
        }

        foreach (TaskCompletionSource waiter in due)
            waiter.TrySetResult();
        if (flushed.Added.Count > 0)
            flusher.Count(flushed);
        if (edit.LogNumber is { } firstLog)
            contents.Log!.Release(firstLog);
        foreach (ExternalTable table in tables)
            environment.CompactionCounters.AddIngested(table.Summary.Bytes);
    }

    /// <summary>
    /// Builds a range delete that stands for the ingestion in conflict detection. Open transactions treat the whole range as written, which
    /// is coarse but safe.
    /// </summary>
    private StorageBatch WholeRange(List<ExternalTable> tables)
    {
        (byte[] start, byte[] end) = TableRange.Of(tables.Select(table => table.ToTable(_files, suffixBytes: 0)));
        StorageBatch range = new();
        range.DeleteRange(start, end);
        return range;
    }

    /// <summary>Chooses a level for each ingested SSTable.</summary>
    /// <returns>The reservations, which count as running compactions and keep others out of those ranges until the edit is
    /// committed.</returns>
    private List<CompactionPick> PlaceTables(List<ExternalTable> tables, ulong sequence, VersionEdit edit, VersionEdit flushed)
    {
        List<CompactionPick> places = [];
        TableFile[] youngest = [.. flushed.Added.Select(added => new TableFile(_files, added.Number, added.Table, contents.SuffixBytes))];
        lock (_gate)
        {
            foreach (ExternalTable table in tables)
            {
                TableFile file = table.ToTable(_files, contents.SuffixBytes);
                bool isOverYoungest = Array.Exists(youngest, other => other.OverlapsGroups(file.GroupStart, file.GroupEnd));
                int level = isOverYoungest || compactions.OverlapsLocked(file) ? 0 : DeepestFreeLevel(contents.Versions.Current, file);
                places.Add(new([new(level, [file])], level, [], IsMove: false));
                edit.Added.Add((level, table.Number, table.At(sequence)));
            }

            compactions.ReserveLocked(places);
        }

        return places;
    }

    /// <summary>Returns the deepest level such that no SSTable in or above it overlaps the given one, or 0 if there is none.</summary>
    private static int DeepestFreeLevel(LsmVersion version, TableFile table)
    {
        if (Array.Exists(version.Levels[0], other => other.OverlapsGroups(table.GroupStart, table.GroupEnd)))
            return 0;
        int level = 0;
        while (level + 1 < version.Levels.Length
            && TableRange.Overlapping(version.Levels[level + 1], table.GroupStart, table.GroupEnd).IsEmpty)
        {
            level++;
        }

        return level;
    }

    private void Install(LsmVersion version, ulong sequence, StorageBatch range, Memtable left, List<TaskCompletionSource> due)
    {
        ReadState? old;
        lock (environment.WriteLatch)
        {
            writes.RecordIngestionLocked(range, sequence);
            lock (_gate)
            {
                if (!left.IsEmpty)
                {
                    Invariant.Require(contents.ImmutableCountLocked == 1);
                    contents.RemoveOldestLocked(left);
                }

                old = contents.InstallLocked();
                flusher.NoteFlushedLocked(sequence, due);
            }

            // Publish the sequence number last, so that readers see the whole ingestion at once.
            Volatile.Write(ref contents.VisibleSequence, sequence);
        }

        old?.Release();
        version.Release();
    }
}
