using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Frees the space of deleted key ranges without the free space that a compaction needs, so it works on a full disk.</summary>
/// <remarks>
/// <para>A compaction merges many SSTables at once, and can start only when the range tombstone has been flushed. A purge instead does
/// this:</para>
/// <list type="number">
/// <item>It deletes the SSTables that lie wholly in a deleted range, which needs no space.</item>
/// <item>It rewrites, one at a time and in place, each SSTable that has some deleted entries.</item>
/// <item>It flushes the memtables, without their deleted entries.</item>
/// <item>It removes the range tombstones, which hide nothing any more but would slow down reads.</item>
/// </list>
/// <para>The first two steps act on tombstones that may exist only in memory, so a crash can leave a range deleted in part. Only an owner
/// that replays its own log after a crash, and that never uses a deleted range again, may purge. One caller at a time.</para>
/// </remarks>
internal sealed class DeletedRangePurge(
    LsmEnvironment environment, LsmContents contents, TableOutputs outputs, WritePath writes, CompactionScheduler compactions,
    LsmHealth health)
{
    /// <summary>Does as much as it can. A later call continues with what a running compaction or a lack of space has left.</summary>
    /// <returns>False if there was nothing to do, or if an open snapshot still sees the deleted entries.</returns>
    /// <exception cref="OverloadedException">The memtables cannot be flushed yet.</exception>
    /// <param name="stillRead">Keys that a reader could miss after a crash. Their tombstones are flushed first, if there is room.</param>
    /// <param name="cancellationToken">Cancels the purge.</param>
    public async Task<bool> RunAsync(KeyRange? stillRead, CancellationToken cancellationToken)
    {
        (RangeTombstoneSet deleted, bool needsFlush) = FindTombstones();
        if (needsFlush && stillRead is { } keys && Array.Exists(deleted.BySequence.ToArray(), each => keys.Contains(each.Start)))
        {
            try
            {
                await writes.FlushMemtableAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (OverloadedException)
            {
                // The disk is full, and only the purge can make room.
            }
        }
        if (!deleted.IsEmpty && environment.Snapshots.ToArray() is [ulong oldest, ..] && oldest < deleted.BySequence[^1].Sequence)
            return false;
        outputs.Deleted = deleted;
        if (deleted.IsEmpty)
            return false;
        health.ThrowIfFailed();
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(environment.Stop.Token, cancellationToken);
        string thread = $"{environment.Name} purge";
        if (needsFlush)
        {
            await environment.Threads.RunAsync(thread, () => RemoveEntries(deleted, stop.Token)).ConfigureAwait(false);
            await writes.FlushMemtableAsync(stop.Token).ConfigureAwait(false);
        }

        await environment.Threads.RunAsync(thread, () => Finish(deleted, stop.Token)).ConfigureAwait(false);
        return true;
    }

    /// <summary>Rewrites one SSTable in place without its garbage, which needs room only for the rest of that file.</summary>
    /// <remarks>Unlike a purge, this may run beside other calls.</remarks>
    /// <param name="number">The SSTable.</param>
    /// <param name="isGarbage">Finds the entries that nobody will read, by what was flushed before the call.</param>
    /// <param name="cancellationToken">Cancels the rewrite.</param>
    public async Task DropGarbageAsync(ulong number, EntryTest isGarbage, CancellationToken cancellationToken)
    {
        health.ThrowIfFailed();
        ulong written = Volatile.Read(ref contents.VisibleSequence);
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(environment.Stop.Token, cancellationToken);
        await environment.Threads.RunAsync($"{environment.Name} purge", () =>
        {
            // An older snapshot may not see what has made an entry garbage.
            if (environment.Snapshots.ToArray() is [ulong oldest, ..] && oldest < written)
                return;
            ReplaceAll(table => table.Number == number,
                (table, edit) => Rewrite(table, edit, keptAbove: 0, new GarbageFilter(isGarbage), stop.Token), stop.Token);
        }).ConfigureAwait(false);
    }

    private (RangeTombstoneSet Deleted, bool NeedsFlush) FindTombstones()
    {
        using ReadState state = contents.AcquireState();
        if (state.TombstoneSets().Length == 0)
            return (RangeTombstoneSet.Empty, false);
        ulong visible = Volatile.Read(ref contents.VisibleSequence);
        List<RangeTombstone> all = [.. state.Memtables.Where(static memtable => memtable.HasTombstones)
            .SelectMany(static memtable => memtable.GetWholeTombstones().BySequence.ToArray())
            .Where(tombstone => tombstone.Sequence <= visible)];
        bool needsFlush = all.Count > 0;
        all.AddRange(state.Version.Tombstones.BySequence);
        return (RangeTombstoneSet.Build(all), needsFlush);
    }

    private void Finish(RangeTombstoneSet deleted, CancellationToken stop)
    {
        // All older entries are in SSTables by now, so a tombstone hides nothing once no SSTable has an entry below it.
        if (!RemoveEntries(deleted, stop))
            return;
        ulong newest = deleted.BySequence[^1].Sequence;
        ReplaceAll(table => table.HasTombstones && table.Summary.SmallestSequence <= newest,
            (table, edit) => Rewrite(table, edit, keptAbove: newest, filter: null, stop), stop);
    }

    /// <returns>Whether no SSTable has a deleted entry any more.</returns>
    private bool RemoveEntries(RangeTombstoneSet deleted, CancellationToken stop)
    {
        RangeTombstone[] ranges = RangeTombstoneSet.Fragment(deleted.BySequence);
        ReplaceAll(table => Array.Exists(ranges, range => IsWithin(table, range)), static (_, _) => { }, stop);
        return ReplaceAll(table => Array.Exists(ranges, range => HasEntryBelow(table, range)),
            (table, edit) => Rewrite(table, edit, keptAbove: 0, filter: null, stop), stop);
    }

    private static bool IsWithin(TableFile table, RangeTombstone range) => table.Summary.LargestSequence < range.Sequence
        && range.Start.AsSpan().SequenceCompareTo(table.Smallest) <= 0 && table.End.AsSpan().SequenceCompareTo(range.End) <= 0;

    private static bool HasEntryBelow(TableFile table, RangeTombstone range)
    {
        if (table.Summary.SmallestSequence >= range.Sequence || !table.OverlapsGroups(range.Start, range.End))
            return false;
        using LevelCursor cursor = new(new TableRun([table]), fillCache: false);
        for (cursor.Seek(range.Start, EntryTrailer.Newest); cursor.IsValid; cursor.MoveNext())
        {
            if (cursor.Key.SequenceCompareTo(range.End) >= 0)
                break;
            if (EntryTrailer.Sequence(cursor.Trailer) < range.Sequence)
                return true;
        }

        return false;
    }

    /// <returns>Whether every SSTable that matches was replaced.</returns>
    private bool ReplaceAll(Func<TableFile, bool> matches, Action<PlacedTable, VersionEdit> write, CancellationToken stop)
    {
        // Only the numbers are kept, because holding a version would keep the replaced files on disk.
        List<(int Level, ulong Number)> found = [];
        using (ReadState state = contents.AcquireState())
        {
            foreach ((int level, TableFile[] tables) in state.Version.Levels.Index())
                found.AddRange(tables.Where(matches).OrderBy(static table => table.Bytes).Select(table => (level, table.Number)));
        }

        bool areAllReplaced = true;
        foreach ((int level, ulong number) in found)
        {
            stop.ThrowIfCancellationRequested();
            areAllReplaced &= TryReplace(level, number, write);
        }

        return areAllReplaced;
    }

    /// <returns>False if a compaction has taken the SSTable, or if its replacement does not fit on the disk.</returns>
    private bool TryReplace(int level, ulong number, Action<PlacedTable, VersionEdit> write)
    {
        TableFile? table;
        List<CompactionPick> reserved;
        lock (environment.Gate)
        {
            if ((table = Array.Find(contents.Versions.Current.Levels[level], each => each.Number == number)) is null)
                return false;
            reserved = [new([new(level, [table])], level, [], IsMove: false)];
            if (!compactions.CanRunLocked(reserved[0]))
                return false;
            compactions.ReserveLocked(reserved);
        }

        VersionEdit edit = new();
        try
        {
            edit.Removed.Add((level, number));
            write(new PlacedTable(level, table), edit);
            outputs.Apply(edit, Install);
        }
        catch (Exception error)
        {
            outputs.Delete(edit);
            if (!DiskErrors.IsDiskFull(error) || health.IsEditInDoubt)
                throw;

            // This is what the reserve is for.
            if (environment.Shared.NeedsSpace())
                environment.Shared.DiskIsFull?.Invoke();
            return false;
        }
        finally
        {
            compactions.GiveBack(reserved);
        }

        health.OnProgress();
        return true;
    }

    // The output has a subset of the input's keys and sequence numbers, so it can take the input's place in any level.
    private void Rewrite(PlacedTable input, VersionEdit edit, ulong keptAbove, ICompactionFilter? filter, CancellationToken stop)
    {
        Action<int> useRoom = environment.Room.Ask(input.Table.Number, input.Table.Bytes);
        MergeTask task = new()
        {
            Snapshots = environment.Snapshots.ToArray(),
            TableBytes = long.MaxValue,
            VersionSuffixBytes = contents.SuffixBytes,
            Filter = filter,
        };
        RangeTombstoneSet kept = RangeTombstoneSet.Build([.. input.Table.Reader.Tombstones.Where(each => each.Sequence > keptAbove)]);
        using LevelCursor entries = new(new TableRun([input.Table]), fillCache: false);
        outputs.Write(task, entries, kept, edit, input.Level, written =>
        {
            environment.Counters.AddDiskBytesOf(written);
            useRoom(written);
        }, stop);
        outputs.SyncDirectory();
    }

    private void Install(LsmVersion version)
    {
        ReadState? old;
        lock (environment.Gate)
            old = contents.InstallLocked();
        old?.Release();
        version.Release();
    }

    private readonly record struct PlacedTable(int Level, TableFile Table);

    private sealed class GarbageFilter(EntryTest isGarbage) : ICompactionFilter
    {
        public CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom) =>
            isGarbage(key, value) ? CompactionVerdict.DropUnique : CompactionVerdict.Keep;
    }
}
