using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Sqlite;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// Garbage-collects versions below the history limit (R28), by deleting them in engines whose compactions do not use a
/// <see cref="VersionFilter"/>.
/// </summary>
/// <remarks>One caller at a time.</remarks>
internal sealed class VersionCollector(ReplicaCore core, AppliedVersions versions) : ReplicaPart(core)
{
    // A pass scans the whole replica, so it waits for one write for each this many bytes.
    private const long BytesPerWrite = 256 * 1024;

    private readonly GarbageWatch _watch = new(core, versions);
    private byte[]? _collectedUpTo;
    private Timestamp _collectedTombstoneLimit;
    private long _askedPasses;              // how often a purge has asked for a whole pass
    private long _askedAtStart, _servedPasses;      // that number at the start of the last pass, and of the last finished one
    private Timestamp _collectedLimit;      // the limit at the start of the last pass
    private ulong _finishedLimit;           // that of the last finished pass; any thread reads it
    private volatile bool _isRewriting;

    /// <summary>Whether a purge is replacing the engine's files, and so waits for all their readers. Any thread may read it.</summary>
    public bool IsRewriting => _isRewriting;

    /// <summary>The number of finished passes.</summary>
    public long Passes { get; private set; }

    private bool IsPassAskedFor => Volatile.Read(ref _askedPasses) > _servedPasses;

    /// <summary>Whether a pass is under way, a purge waits for one, or the history limit has passed enough writes for another.</summary>
    public bool IsDue()
    {
        Timestamp limit = Core.Applied.HistoryLimit;
        if (_collectedUpTo is not null || IsPassAskedFor)
            return true;
        if (limit == _collectedLimit)
            return false;
        if (_watch.IsDue((Core.Engine.GetStatistics()?.DiskBytes ?? 0) / BytesPerWrite))
            return true;
        Volatile.Write(ref _finishedLimit, limit.Value);
        return false;
    }

    /// <summary>
    /// Runs a full compaction, which drops all versions that the history limit allows. Does nothing in engines that free the space of
    /// deleted versions at once.
    /// </summary>
    /// <param name="reached">The history limit that the engine must have reached.</param>
    /// <param name="cancellationToken">Cancels the compaction.</param>
    /// <returns>False if the engine does not have that limit yet (readers learn a new limit before the engine does), or if the versions
    /// below it are still being deleted.</returns>
    public async ValueTask<bool> CompactAsync(Timestamp reached, CancellationToken cancellationToken)
    {
        bool isFiltered = Core.Engine.CollectsInCompactions;
        if (!isFiltered && Core.Engine.Current is not ITombstoneEngine)
            return true;
        if ((isFiltered ? EngineLimit() : new Timestamp(Volatile.Read(ref _finishedLimit))) < reached)
            return false;
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);

        // Compactions use the durable limit, and this call flushes first. The engine is not entered, because a long compaction must not
        // delay closing it; closing makes the call throw.
        await Core.Engine.Handle.Engine.CompactAsync(KeyRange.All, either.Token).ConfigureAwait(false);
        return true;
    }

    /// <summary>
    /// Deletes the next portion of obsolete versions. Each replica does this independently, since all refuse reads below the limit.
    /// </summary>
    /// <param name="entriesMax">The number of versions to examine.</param>
    /// <param name="cancellationToken">Cancels the engine write.</param>
    /// <returns>Whether the next portion is worth taking at once, because a quarter of this one was obsolete or a purge waits.</returns>
    /// <remarks>
    /// The limit reaches the engine before the deletes, and an engine recovers a prefix of its writes. After a crash, every missing version
    /// is therefore below the stored limit.
    /// </remarks>
    public async ValueTask<bool> CollectAsync(int entriesMax, CancellationToken cancellationToken)
    {
        if (_collectedUpTo is null && Core.Applied.HistoryLimit == _collectedLimit && !IsPassAskedFor)
            return false;
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            long asked = Volatile.Read(ref _askedPasses);
            Timestamp limit = AppliedState.ReadRecord(engine.Engine).HistoryLimit;
            Timestamp deletesLimit = AppliedState.ReadHeld(engine.Engine).TombstoneLimitAt(limit);
            StorageBatch batch = new();
            byte[]? upTo = CollectInto(batch, engine.Engine, limit, deletesLimit, _collectedUpTo, entriesMax);
            if (batch.Count > 0)
                await engine.Engine.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);

            // Remember the limit of the pass's first step. If the limit has risen since, the next pass revisits the earlier keys.
            if (_collectedUpTo is null)
                (_collectedLimit, _collectedTombstoneLimit, _askedAtStart) = (limit, deletesLimit, asked);
            _collectedUpTo = upTo;
            if (upTo is null)
            {
                Volatile.Write(ref _finishedLimit, _collectedLimit.Value);
                _watch.NoteSearched(_collectedLimit, _collectedTombstoneLimit);
                Volatile.Write(ref _servedPasses, _askedAtStart);
                Passes++;
            }

            return upTo is not null && (batch.Count >= entriesMax / 4 || _isRewriting);
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Whether the engine's limits allow it to drop all history before one timestamp, and the tombstones before another.</summary>
    public bool HasGivenUp(Timestamp history, Timestamp deletes)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            Timestamp limit = AppliedState.ReadRecord(engine.Engine).HistoryLimit;
            return limit > history && AppliedState.ReadHeld(engine.Engine).TombstoneLimitAt(limit) >= deletes;
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Has the engine rewrite all its data without what its present limits allow it to drop (R263).</summary>
    /// <remarks>The parameters are those of <see cref="LsmEngine.RewriteAsync"/>. Other engines compact everything in one step.</remarks>
    public async Task PurgeAsync(long rangeBytes, Func<long, Task> rangeDone, Action<string?> waitsFor, CancellationToken cancellationToken)
    {
        _isRewriting = true;
        try
        {
            await RewriteAsync(rangeBytes, rangeDone, waitsFor, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _isRewriting = false;
        }
    }

    private async Task RewriteAsync(
        long rangeBytes, Func<long, Task> rangeDone, Action<string?> waitsFor, CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);
        IStorageEngine engine = Core.Engine.Current;
        if (engine is LsmEngine lsm)
        {
            await lsm.RewriteAsync(rangeBytes, rangeDone, waitsFor, either.Token).ConfigureAwait(false);
            return;
        }

        // Only a pass that begins from now on is sure to have the present limits. A hold may keep them from rising any further.
        long wanted = Interlocked.Increment(ref _askedPasses);
        while (Volatile.Read(ref _servedPasses) < wanted)
        {
            waitsFor($"Shard {Shard.Value} is deleting its old versions.");
            await Task.Delay(TimeSpan.FromMilliseconds(100), either.Token).ConfigureAwait(false);
        }

        // These engines may write all their data anew before they free any.
        while (Core.Engine.GetStatistics() is { DiskBytes: var bytes } && Options.Disk?.HasRoomFor(bytes) == false)
        {
            waitsFor($"Shard {Shard.Value} needs room for a copy of its {bytes:N0} bytes. Free space on its volume, or enlarge it.");
            await Task.Delay(TimeSpan.FromSeconds(1), either.Token).ConfigureAwait(false);
        }

        waitsFor(null);
        await (engine is SqliteEngine sqlite ? sqlite.RebuildAsync(either.Token) : engine.CompactAsync(KeyRange.All, either.Token).AsTask())
            .ConfigureAwait(false);
        await engine.FlushAsync(either.Token).ConfigureAwait(false);
        await rangeDone(Core.Engine.GetStatistics()?.DiskBytes ?? 0).ConfigureAwait(false);
    }

    private Timestamp EngineLimit()
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return default;
        try
        {
            return AppliedState.ReadRecord(engine.Engine).HistoryLimit;
        }
        finally
        {
            engine.Exit();
        }
    }

    // A step always covers all versions of a key, so that a tombstone is deleted together with the versions that it hides.
    private static byte[]? CollectInto(
        StorageBatch batch, IStorageEngine engine, Timestamp limit, Timestamp deletesLimit, byte[]? from, int entriesMax)
    {
        using SpaceCursor iterator = new(engine, KeySpace.Version);
        byte[] group = [];
        bool hasVisible = false;
        bool any = from is null ? iterator.MoveNext() : iterator.Seek(from);
        for (int i = 0; any; i++, any = iterator.MoveNext())
        {
            ReadOnlySpan<byte> key = iterator.Key;
            if (!key[..^MvccKey.SuffixBytes].SequenceEqual(group))
            {
                if (i >= entriesMax)
                    return key.ToArray();
                group = key[..^MvccKey.SuffixBytes].ToArray();
                hasVisible = false;
            }

            Timestamp commit = MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]);
            if (commit > limit)
                continue;

            // A hold keeps an expired value like a tombstone, because either is the only trace of a change (R55).
            bool isHeld = commit > deletesLimit && !JournalKey.IsVersion(key);
            if (hasVisible || (!isHeld && !VersionHeader.Read(iterator.Value, out _).IsPresentAt(limit)))
                batch.Delete(key);
            hasVisible = true;
        }

        return null;
    }
}
