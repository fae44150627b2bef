using ShardForge.Common;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Writes the engine's new SSTables, commits them to the manifest, and deletes those that were never committed.</summary>
/// <remarks>
/// The order is: fsync the SSTables, fsync the directory, append the edit. An edit that references a missing file would be corruption.
/// </remarks>
internal sealed class TableOutputs(LsmEnvironment environment, LsmContents contents, LsmHealth health)
{
    private readonly LsmFiles _files = environment.Files;

    /// <summary>The range tombstones of a <see cref="DeletedRangePurge"/> in progress, which every flush and compaction applies.</summary>
    public RangeTombstoneSet Deleted { get; set; } = RangeTombstoneSet.Empty;

    /// <summary>Writes a memtable to level 0 SSTables and adds them to the edit. The files are fsynced; the directory is not.</summary>
    public void WriteMemtable(Memtable memtable, VersionEdit edit)
    {
        MergeTask task = new()
        {
            Snapshots = environment.Snapshots.ToArray(),
            TableBytes = long.MaxValue,
            VersionSuffixBytes = contents.SuffixBytes,
            Yield = environment.Shared.CompactionThrottle.CreateFlushYield(() => contents.CanRotate, environment.Stop.Token),
        };
        using MemtableCursor cursor = memtable.NewCursor();
        RangeTombstoneSet tombstones = memtable.GetWholeTombstones();
        long total = 0;
        foreach (MergeTask part in task.SplitAt(FlushSplitter.Choose(memtable, environment.Options, contents.SuffixBytes)))
            Write(part, cursor, tombstones, edit, level: 0, OnWritten, environment.Stop.Token);
        Invariant.Require(edit.Added.Count > 0);

        // On a full disk the log goes first, because a drop must pass it (R34). If it does not fit even so, only a flush can help it.
        void OnWritten(int bytes)
        {
            environment.Counters.AddDiskBytesOf(bytes);
            total += bytes;
            if (environment.Shared.NeedsSpace() && environment.Shared.LogNeeds() is > 0 and long needed
                && environment.FileSystem.GetFreeBytes(_files.Directory) is var free && free < needed && needed <= free + total)
                throw DiskErrors.DiskFull(_files.Directory, needed, free);
        }
    }

    /// <summary>Merges entries into SSTables of one level and adds them to the edit. The files are fsynced; the directory is not.</summary>
    /// <param name="task">The rules for keeping and dropping entries.</param>
    /// <param name="entries">The sorted input.</param>
    /// <param name="tombstones">The input's range tombstones.</param>
    /// <param name="edit">Receives the SSTables, including those completed before a failure.</param>
    /// <param name="level">The output level.</param>
    /// <param name="written">Called with the size of each write. May block, for rate limiting.</param>
    /// <param name="stop">Stops the merge between two entries.</param>
    public void Write(
        MergeTask task, EntryCursor entries, RangeTombstoneSet tombstones, VersionEdit edit, int level, Action<int> written,
        CancellationToken stop)
    {
        IFile? file = null;
        TableBuffers buffers = environment.Shared.TableBuffers.Rent();
        try
        {
            TableMerge merge = new(task with { Deleted = Deleted }, () =>
            {
                ulong number = contents.Versions.NewFileNumber();
                file = environment.FileSystem.Open(_files.TablePath(number), FileOpenMode.CreateNew);
                return (number, new SstWriter(file, number, environment.Options, contents.SuffixBytes, written, buffers)
                {
                    ScannedPrefix = environment.Context.ScannedPrefix,
                    IsPartitioned = environment.WritesPartitioned,
                });
            }, (number, summary) =>
            {
                edit.Added.Add((level, number, summary));
                file!.Dispose();
                file = null;
            });
            merge.Run(entries, tombstones, stop);
        }
        finally
        {
            environment.Shared.TableBuffers.Return(buffers);
            if (file is not null)
            {
                file.Dispose();
                _files.DeleteLater(file.Path);
            }
        }
    }

    /// <summary>Fsyncs the directory, so that the new SSTables' directory entries are durable.</summary>
    public void SyncDirectory() => environment.FileSystem.FlushDirectory(_files.Directory);

    /// <summary>
    /// Commits an edit and installs the new version. Any failure except a harmless full disk fails the engine, because the manifest and
    /// memory may then differ.
    /// </summary>
    public void Apply(VersionEdit edit, Action<LsmVersion> install)
    {
        long bytes;
        try
        {
            bytes = contents.Versions.Apply(edit, install);
        }
        catch (Exception error) when (!DiskErrors.IsDiskFull(error) || contents.Versions.IsEditInDoubt)
        {
            health.Fail(error);
            throw;
        }

        environment.Counters.AddDiskBytes(bytes);
    }

    /// <summary>Starts a new manifest if the current one is too long.</summary>
    public void TrimManifest() => environment.Counters.AddDiskBytes(contents.Versions.RollIfLong());

    /// <summary>
    /// Deletes the SSTables of a failed edit. If the manifest might reference them, they are left for the next open to decide.
    /// </summary>
    public void Delete(VersionEdit edit)
    {
        if (health.IsEditInDoubt)
            return;
        foreach ((_, ulong number, _) in edit.Added)
            _files.DeleteLater(_files.TablePath(number));
    }
}
