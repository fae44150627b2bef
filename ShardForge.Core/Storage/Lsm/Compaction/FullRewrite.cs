using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Replaces every SSTable and the manifest of an engine, so that no file keeps what a compaction may drop (R263).</summary>
/// <remarks>
/// It compacts one key range at a time, so that the caller can pause in between while no worker waits for it. A compaction applies no
/// filter while an old snapshot of the engine is open, and a range during which that has happened is compacted again.
/// </remarks>
internal sealed class FullRewrite(
    LsmEnvironment environment, LsmContents contents, WritePath writes, CompactionScheduler compactions, LsmHealth health)
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(50);

    /// <summary>Returns when the files that the engine had at the call are deleted. Their deletion is not durable yet.</summary>
    /// <param name="rangeBytes">The size of the SSTables in one range, which is exceeded by at most one of them.</param>
    /// <param name="rangeDone">Is awaited after each range, with its size.</param>
    /// <param name="waitsFor">Receives a sentence when something is in the way, and null when it is gone.</param>
    /// <param name="cancellationToken">Cancels the work.</param>
    public async Task RunAsync(long rangeBytes, Func<long, Task> rangeDone, Action<string?> waitsFor, CancellationToken cancellationToken)
    {
        await writes.FlushMemtableAsync(cancellationToken).ConfigureAwait(false);
        ulong firstNew = contents.Versions.NextFileNumber;
        List<KeyRange> ranges = Split(rangeBytes);
        while (ranges.Count > 0)
        {
            foreach (KeyRange range in ranges)
            {
                for (bool? isFiltered = null; isFiltered != true;)
                {
                    long bytes = TablesIn(range).Sum(static table => table.Bytes);
                    isFiltered = await TryRewriteAsync(range, waitsFor, cancellationToken).ConfigureAwait(false);
                    if (isFiltered is not null)
                        await rangeDone(bytes).ConfigureAwait(false);
                }
            }

            // An automatic compaction may have moved an SSTable past the manual one.
            ranges = [.. TablesIn(KeyRange.All).Where(table => table.Number < firstNew)
                .Select(static table => KeyRange.Between(table.GroupStart, table.GroupEnd))];
        }

        await environment.Threads.RunAsync($"{environment.Name} purge", StartManifest).ConfigureAwait(false);
        ulong next = contents.Versions.NextFileNumber;
        await WaitAsync(() => FindReplaced(next), waitsFor, cancellationToken).ConfigureAwait(false);
    }

    /// <returns>Whether the filter was applied, or null if the compaction has only waited for disk space.</returns>
    private async Task<bool?> TryRewriteAsync(KeyRange range, Action<string?> waitsFor, CancellationToken cancellationToken)
    {
        // A compaction that is running may go by an older history limit. Its output must count as old too.
        ulong written = Volatile.Read(ref contents.VisibleSequence);
        long unfiltered = environment.CompactionCounters.UnfilteredCount;
        CompactionPick[] running = compactions.Running;
        await WaitAsync(() => compactions.Running.Intersect(running, ReferenceEqualityComparer.Instance).Any() ? "A compaction is running."
            : environment.Snapshots.ToArray() is [ulong oldest, ..] && oldest < written ? "A read of the replica is under way." : null,
            waitsFor, cancellationToken).ConfigureAwait(false);
        bool wasCold = TablesIn(range).Exists(static table => table.Stub is not null);
        try
        {
            await compactions.CompactAsync(range, progress: null, cancellationToken).ConfigureAwait(false);
        }
        catch (OverloadedException error) when (error.InnerException is NoRoomException refusal)
        {
            await WaitAsync(() => environment.Room.MayTry(JobRoom.Manual, refusal.NeededBytes) ? null : error.Message, waitsFor,
                cancellationToken).ConfigureAwait(false);
            return null;
        }

        // Cold data goes back to the store at once, since the disk may have no room for all of it.
        if (wasCold)
            TablesIn(range, isDeepestOnly: true).ForEach(static table => table.WrittenAt = DateTimeOffset.MinValue);
        return environment.CompactionCounters.UnfilteredCount == unfiltered;
    }

    private List<KeyRange> Split(long rangeBytes)
    {
        List<TableFile> tables = TablesIn(KeyRange.All);
        tables.Sort(static (left, right) => left.GroupStart.AsSpan().SequenceCompareTo(right.GroupStart));
        List<KeyRange> ranges = [];
        byte[] start = [];
        long bytes = 0;
        foreach (TableFile table in tables)
        {
            if (bytes >= rangeBytes && !table.GroupStart.AsSpan().SequenceEqual(start))
            {
                ranges.Add(KeyRange.Between(start, table.GroupStart));
                (start, bytes) = (table.GroupStart, 0);
            }

            bytes += table.Bytes;
        }

        return [.. ranges, KeyRange.From(start)];
    }

    private List<TableFile> TablesIn(KeyRange range, bool isDeepestOnly = false)
    {
        using ReadState state = contents.AcquireState();
        IEnumerable<TableFile[]> levels = state.Version.Levels.Select(level => Array.FindAll(level, each => TableRange.IsIn(each, range)));
        return isDeepestOnly ? [.. levels.LastOrDefault(static level => level.Length > 0) ?? []] : [.. levels.SelectMany(static it => it)];
    }

    // The old manifest names the first and the last key of SSTables that are gone.
    private void StartManifest()
    {
        health.ThrowIfFailed();
        try
        {
            environment.Counters.AddDiskBytes(contents.Versions.Roll());
        }
        catch (Exception error)
        {
            health.OnJobFailed(error);
            throw;
        }
    }

    /// <summary>Says why a file that has been replaced is still there, or returns null if none is.</summary>
    private string? FindReplaced(ulong next)
    {
        HashSet<ulong> live = [contents.Versions.ManifestNumber, .. TablesIn(KeyRange.All).Select(static table => table.Number)];
        string? path = environment.Files.List()
            .Find(file => file.Kind != LsmFileKind.Log && file.Number < next && !live.Contains(file.Number)).Path;
        return path is null ? null
            : environment.Files.RetryDelete(path) is { } error ? $"The replaced file {path} cannot be deleted: {error.Message}"
            : $"A reader still uses {path}.";
    }

    private async Task WaitAsync(Func<string?> findObstacle, Action<string?> waitsFor, CancellationToken cancellationToken)
    {
        while (findObstacle() is { } obstacle)
        {
            waitsFor(obstacle);
            await Task.Delay(s_look, cancellationToken).ConfigureAwait(false);
            environment.ThrowIfDisposed();
        }

        waitsFor(null);
    }
}
