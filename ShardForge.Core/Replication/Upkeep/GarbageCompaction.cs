using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Upkeep;

/// <summary>Compacts the SSTables of a replica in which much is garbage: versions that a <see cref="VersionFilter"/> would drop.</summary>
/// <remarks>
/// The engine compacts in proportion to what is written. But a delete of a gigabyte may write only a few tombstones, and its rows become
/// garbage only when the history limit passes them. Samples find that garbage without any count that a restart could lose.
/// <para>A compaction needs room for all that it keeps of many SSTables. Without that room, each SSTable is rewritten by itself, and reads
/// of the others tell which of its entries are garbage.</para>
/// One caller at a time.
/// </remarks>
internal sealed class GarbageCompaction(ReplicaCore core, AppliedVersions versions, SplitCleanup remains) : ReplicaPart(core)
{
    private const string TaskName = "garbage compaction";

    // This is also the share of dead rows at which PostgreSQL vacuums a table.
    private const double GarbageShareMin = 0.2;

    // The halves of a split share their files, so what one of them keeps of a file takes more space until the other lets go too.
    private const double SharedGarbageShareMin = 0.9;

    private const int GarbageBytesMin = 64 * 1024, RewrittenPerFreedMax = 16;
    private const int FirstSampleEntries = 24, SecondSampleEntries = 128, PassesPerWindow = 8;

    // The work is followed by a pause that is this many times as long.
    private const int SamplePauseTimes = 20, CompactionPauseTimes = 2;

    // A pass reads a few blocks of each SSTable, so it waits for one write for each this many bytes of the replica.
    private const long BytesPerWrite = 16 * 1024 * 1024;

    // A full compaction is not worth its cost if this share of the bytes would stay. Smaller replicas are not sampled for that.
    private const double LiveShareMin = 0.9;
    private const int LiveSampleBlocks = 256, SampledBytesMin = 16 * 1024 * 1024;

    private readonly GarbageWatch _watch = new(core, versions);
    private Timestamp _passedLimit;
    private long _flushes;
    private bool _hasFound;

    private bool NeedsSpace => Options.Disk is { NeedsSpace: true };

    /// <summary>Whether a sample shows that a full compaction would free next to nothing, as after a load.</summary>
    public async Task<bool> IsNearlyAllLiveAsync(CancellationToken cancellationToken)
    {
        if (Core.Engine.Handle.Engine is not LsmEngine engine || engine.GetStatistics() is not { } statistics)
            return false;
        long bytes = statistics.Levels.Sum(static level => level.Bytes), live = 0, sampled = 0;
        if (bytes < SampledBytesMin)
            return false;
        await engine.SampleEntriesAsync(LiveSampleBlocks, (key, value, weight) =>
        {
            sampled += weight;
            live += MvccKey.SpaceOf(key) == KeySpace.Version && !IsGarbage(engine, key, value) ? weight : 0;
        }, cancellationToken).ConfigureAwait(false);

        // The sample leaves out the engine's own tombstones.
        return live >= LiveShareMin * Math.Max(bytes, sampled);
    }

    /// <summary>Looks at each SSTable once, if the history limit has moved far enough, and has passed new writes.</summary>
    public async Task RunAsync(TimeSpan historyWindow, Func<double> random, CancellationToken cancellationToken)
    {
        (Timestamp limit, Timestamp tombstoneLimit) = (Core.Applied.HistoryLimit, Core.Applied.TombstoneLimit);
        if (Core.Engine.GetStatistics() is not { } statistics || !IsDue(limit, statistics, historyWindow))
            return;
        _passedLimit = limit;
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);
        try
        {
            _hasFound = false;
            for (ulong number = ulong.MaxValue; number > 0;)
            {
                long begun = TimeProvider.System.GetTimestamp();
                if (Sample(number, random) is not { } table)
                    break;
                bool compacts = IsWorthCompacting(table)
                    && await Options.Tasks.RunAsync(TaskName, detail: null, Shard.Value, _ => CompactAsync(table)).ConfigureAwait(false);
                _hasFound |= compacts;
                TimeSpan pause = TimeProvider.System.GetElapsedTime(begun) * (compacts ? CompactionPauseTimes : SamplePauseTimes);
                await Task.Delay(pause < historyWindow / PassesPerWindow ? pause : historyWindow / PassesPerWindow, either.Token)
                    .ConfigureAwait(false);
                number = table.Number - 1;
            }

            // A compaction keeps what an open snapshot of the engine sees, so only a pass that finds nothing is the last.
            if (!_hasFound)
                _watch.NoteSearched(limit, tombstoneLimit);
        }
        catch (Exception error) when (error is ObjectDisposedException or OperationCanceledException or ShardForgeException or IOException)
        {
            // The replica has closed, or its engine has a fault that is reported elsewhere. The other replicas must still get their turn.
        }

        // The engine is not entered, because a long compaction must not delay closing it.
        async Task<bool> CompactAsync(SstSample table)
        {
            IStorageEngine engine = Core.Engine.Handle.Engine;
            try
            {
                if (!NeedsSpace)
                {
                    await engine.CompactAsync(table.Range, either.Token).ConfigureAwait(false);
                    return true;
                }
            }
            catch (OverloadedException error) when (error.Reason == OverloadReason.DiskFull)
            {
                // One SSTable may still fit.
            }

            return engine is LsmEngine lsm && await TryDropInPlaceAsync(lsm, table.Number, random, either.Token).ConfigureAwait(false);
        }
    }

    // On a full disk, every rise of the limit is worth a pass.
    private bool IsDue(Timestamp limit, StorageStatistics statistics, TimeSpan historyWindow)
    {
        if (NeedsSpace)
            return limit > _passedLimit || _hasFound;
        if (limit.Milliseconds - _passedLimit.Milliseconds <= historyWindow.TotalMilliseconds / PassesPerWindow)
            return false;

        // The last pass did not see what was in the memtables then.
        if (_flushes != statistics.Flushes)
            _watch.Repeat();
        _flushes = statistics.Flushes;
        return _watch.IsDue(statistics.DiskBytes / BytesPerWrite);
    }

    // The flush makes the limits and the range durable, and the versions that hide the dropped ones (R28).
    private async Task<bool> TryDropInPlaceAsync(LsmEngine engine, ulong number, Func<double> random, CancellationToken cancellationToken)
    {
        Timestamp limit = AppliedState.ReadRecord(engine).HistoryLimit, deletes = AppliedState.ReadHeld(engine).TombstoneLimitAt(limit);
        ShardShape shape = Core.AppliedShape;
        if (engine.Sample(number, SecondSampleEntries, random, CanGo) is not { } table || table.Number != number
            || table.Share < (remains.NeedsCleaning ? SharedGarbageShareMin : GarbageShareMin))
            return false;
        await engine.FlushAsync(cancellationToken).ConfigureAwait(false);
        await engine.DropGarbageAsync(number, CanGo, cancellationToken).ConfigureAwait(false);
        return true;

        bool CanGo(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
            IsForeign(shape, key) || IsGarbage(engine, key, value, limit, deletes, isAlone: true);
    }

    private static bool IsForeign(ShardShape shape, ReadOnlySpan<byte> key) =>
        MvccKey.SpaceOf(key) == KeySpace.Version && shape.HidesEngineKey(key);

    private bool IsWorthCompacting(SstSample table) => table.Share >= GarbageShareMin
        && (NeedsSpace || table.Share * table.Bytes >= Math.Max(GarbageBytesMin, table.RangeBytes / RewrittenPerFreedMax));

    private SstSample? Sample(ulong numberMax, Func<double> random)
    {
        if (!TryEnterEngine(out EngineHandle? handle))
            return null;
        try
        {
            if (handle.Engine is not LsmEngine engine)
                return null;
            ShardShape? shape = NeedsSpace ? Core.AppliedShape : null;
            EntryTest test = (key, value) => (shape is not null && IsForeign(shape, key)) || IsGarbage(engine, key, value);
            SstSample? first = engine.Sample(numberMax, FirstSampleEntries, random, test);
            return first is not null && IsWorthCompacting(first) ? engine.Sample(first.Number, SecondSampleEntries, random, test) : first;
        }
        finally
        {
            handle.Exit();
        }
    }

    /// <summary>Whether a compaction would drop an entry as an old version. This may cost a read.</summary>
    public bool IsGarbage(IStorageEngine engine, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        IsGarbage(engine, key, value, Core.Applied.HistoryLimit, Core.Applied.TombstoneLimit, isAlone: false);

    // A tombstone that is dropped alone, without the older versions of its key, would bring those back.
    private static bool IsGarbage(
        IStorageEngine engine, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Timestamp limit, Timestamp deletes, bool isAlone)
    {
        byte[] userKey = new byte[key.Length];
        return MvccKey.SpaceOf(key) == KeySpace.Version && MvccKey.TryReadVersion(key, userKey, out int length, out Timestamp commit)
            && commit <= limit
            && (((commit <= deletes || JournalKey.IsVersion(key)) && !VersionHeader.Read(value, out _).IsPresentAt(limit)
                    && (!isAlone || MvccReader.ReadHeader(engine, userKey.AsSpan(0, length), commit.Previous).Timestamp.IsZero))
                || MvccReader.ReadHeader(engine, userKey.AsSpan(0, length), limit).Timestamp > commit);
    }
}
