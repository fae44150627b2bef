using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// Runs a compaction: merges the inputs, in parallel subcompactions if workers are free, and commits the result to the manifest.
/// </summary>
/// <param name="environment">The engine's shared state.</param>
/// <param name="contents">The engine's memtables and SSTables.</param>
/// <param name="outputs">Creates the output SSTables.</param>
/// <param name="jobs">Runs the subcompactions.</param>
/// <param name="health">Receives the outcome.</param>
/// <param name="ended">Called once for each compaction, after it has committed or failed.</param>
internal sealed class CompactionRunner(
    LsmEnvironment environment, LsmContents contents, TableOutputs outputs, LsmJobs jobs, LsmHealth health, Action<CompactionJob> ended)
{
    private readonly Lock _gate = environment.Gate;

    /// <summary>
    /// Runs the first part on this thread and queues the others. The thread that finishes the last part completes the compaction.
    /// </summary>
    public void Run(CompactionJob job)
    {
        try
        {
            // A manual compaction promises to rewrite everything.
            if (job.Manual is null)
                job.Untouched = UntouchedTables.Find(job.Pick, job.Version, environment.Options);
        }
        catch (Exception error)
        {
            job.Fail(error);
        }

        for (int index = 1; index < job.Parts.Length; index++)
        {
            Subcompaction part = job.Parts[index];
            bool started;
            lock (_gate)
                started = jobs.StartLocked(() => RunOtherPart(job, part), urgent: false);
            if (started)
                continue;

            // The engine has closed or failed, so this part will never run.
            job.Fail(new OperationCanceledException(environment.Stop.Token));
            Invariant.Require(!job.EndPart());
        }

        RunPart(job, job.Parts[0]);
    }

    private void RunOtherPart(CompactionJob job, Subcompaction part)
    {
        try
        {
            RunPart(job, part);
        }
        catch (Exception error)
        {
            health.OnJobFailed(error);
        }
        finally
        {
            jobs.End();
        }
    }

    private void RunPart(CompactionJob job, Subcompaction part)
    {
        try
        {
            job.Stop.ThrowIfCancellationRequested();
            if (!job.Pick.IsMove)
                Merge(job, part);
        }
        catch (Exception error)
        {
            job.Fail(error);
        }

        if (job.EndPart())
            Finish(job);
    }

    /// <summary>Commits or discards the output after all parts have finished.</summary>
    private void Finish(CompactionJob job)
    {
        long bytes = 0;
        try
        {
            if (job.Failure is null)
                bytes = Install(job);
        }
        catch (Exception error)
        {
            job.Fail(error);
        }

        if (job.Failure is { } failure)
        {
            foreach (Subcompaction part in job.Parts)
                outputs.Delete(part.Edit);

            // Report the failure before ended(), which schedules the next compaction and must know about a full disk or a failure.
            // An object store that is down hinders no writes: the scheduler leaves cold SSTables alone until it answers.
            if (failure is ObjectStoreUnavailableException)
                LsmHealth.FailWaiters(job.Manual is null ? [] : [job.Manual.Completion], CompactionScheduler.StoreIsDown(failure.Message));
            else if (failure is NoRoomException)
                LsmHealth.FailWaiters(job.Manual is null ? [] : [job.Manual.Completion], NoRoom(failure));
            else if (!(failure is OperationCanceledException && job.Manual is { Stop.IsCancellationRequested: true }))
                health.OnJobFailed(failure);
            ended(job);

            // Writers that wait for this compaction go on without it.
            if (failure is NoRoomException)
                health.SignalRoom();
            return;
        }

        if (job.Pick.IsMove)
            environment.CompactionCounters.AddMove();
        else
            environment.CompactionCounters.AddMerge(job.Pick.OutputLevel, job.Pick.Bytes - TableRange.Bytes(job.Untouched), bytes);
        environment.Counters.AddCompaction(bytes);
        ended(job);
        outputs.TrimManifest();
        health.OnProgress();
    }

    private static OverloadedException NoRoom(Exception refusal) =>
        new($"{refusal.Message} Free space on that volume, or enlarge it.", refusal) { Reason = OverloadReason.DiskFull };

    private long Install(CompactionJob job)
    {
        VersionEdit edit = new();
        long bytes = 0;
        foreach (CompactionInput input in job.Pick.Inputs)
        {
            foreach (TableFile table in input.Tables)
            {
                bool isKept = job.Pick.IsMove || job.Untouched.Contains(table);
                if (isKept && input.Level == job.Pick.OutputLevel)
                    continue;
                edit.Removed.Add((input.Level, table.Number));
                if (isKept)
                    edit.Added.Add((job.Pick.OutputLevel, table.Number, table.Summary));
            }
        }

        foreach (Subcompaction part in job.Parts)
        {
            edit.Added.AddRange(part.Edit.Added);
            bytes += part.BytesWritten;
        }

        if (bytes > 0)
            outputs.SyncDirectory();
        outputs.Apply(edit, InstallVersion);
        return bytes;
    }

    private void InstallVersion(LsmVersion version)
    {
        ReadState? old;
        lock (_gate)
            old = contents.InstallLocked();
        old?.Release();
        version.Release();
    }

    private void Merge(CompactionJob job, Subcompaction part)
    {
        CompactionPick pick = job.Pick;
        List<TableFile> merged = [.. pick.Tables.Except(job.Untouched)];
        if (merged.Count == 0)
            return;
        Action<int> useRoom = environment.Room.Ask(job.Manual is null ? JobRoom.Automatic : JobRoom.Manual, TableRange.Bytes([.. merged]));
        RangeTombstone[] tombstones =
            [.. merged.Where(static table => table.HasTombstones).SelectMany(static table => table.Reader.Tombstones)];

        // Order matters: choose the inputs, create the filter, then list the snapshots. A snapshot that is opened later sees everything
        // that the filter read and all of the inputs.
        ICompactionFilter? filter = BeginFilter(pick, job.Version, out ulong filterSequence);
        ulong[] snapshots = environment.Snapshots.ToArray();
        if (snapshots.Length > 0 && snapshots[0] < filterSequence)
        {
            filter = null;
            environment.CompactionCounters.AddUnfiltered();
        }

        List<EntryCursor> cursors = [];
        foreach (CompactionInput input in pick.Inputs)
        {
            // Level 0 SSTables may overlap, so each needs its own cursor.
            TableFile[] tables = [.. input.Tables.Except(job.Untouched).Where(table => !IsDeleted(table, tombstones, snapshots))];
            TableFile[][] levels = input.Level == 0 ? [tables] : [[], tables];
            ReadState.AddTableCursors(cursors, levels, fillCache: false);
        }

        using MergeCursor entries = new(cursors.ToArray());
        BackgroundWorkers workers = environment.Shared.Workers;
        MergeTask task = new()
        {
            Snapshots = snapshots,
            Deeper = pick.Older,
            DropsDeletes = true,
            ZeroesSequences = pick.OutputLevel > 0,
            TableBytes = environment.Options.TableBytes,
            VersionSuffixBytes = contents.SuffixBytes,
            Filter = filter,
            Yield = environment.Context.Resources is null ? workers.RunUrgent
                : environment.Shared.CompactionThrottle.CreateYield(workers.RunUrgent, job.Stop),
            Start = part.Start,
            End = part.End,
        };
        RangeTombstoneSet deleted = RangeTombstoneSet.Build(tombstones);
        foreach (MergeTask gap in task.SplitAt(job.Untouched.Select(static table => table.GroupStart)))
        {
            KeyRange keys = gap.End is null ? KeyRange.From(gap.Start) : KeyRange.Between(gap.Start, gap.End);
            if (merged.Exists(table => TableRange.IsIn(table, keys)))
                outputs.Write(gap, entries, deleted, part.Edit, pick.OutputLevel, Count, job.Stop);
        }

        void Count(int written)
        {
            part.BytesWritten += written;
            environment.Counters.AddDiskBytes(written);
            useRoom(written);
            environment.Shared.RateLimit.Wait(written, workers.RunUrgent, job.Stop);
        }
    }

    /// <summary>Whether a range tombstone hides all entries of an SSTable from every reader, so that they need not be read.</summary>
    private static bool IsDeleted(TableFile table, RangeTombstone[] tombstones, ulong[] snapshots) => Array.Exists(tombstones, each =>
        each.Sequence > table.Summary.LargestSequence && (snapshots.Length == 0 || each.Sequence <= snapshots[0])
        && each.Start.AsSpan().SequenceCompareTo(table.Smallest) <= 0 && table.End.AsSpan().SequenceCompareTo(each.End) <= 0);

    /// <summary>Creates the owner's compaction filter, if there is one.</summary>
    /// <param name="pick">The compaction.</param>
    /// <param name="version">The durable state that the filter may read.</param>
    /// <param name="sequence">The highest sequence number that the filter read while it was created.</param>
    private ICompactionFilter? BeginFilter(CompactionPick pick, LsmVersion version, out ulong sequence)
    {
        sequence = 0;
        if (environment.Context.CompactionFilter is not { } source)
            return null;
        DurableReader reader = new(version);
        ICompactionFilter? filter = source.Begin(new CompactionScope(reader.TryGet));
        sequence = reader.NewestSequence;
        return filter;
    }
}
