using ShardForge.Common;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>
/// Reclaims memory and disk space from shards that were written to and are now idle. Flushing frees their memtables and log entries. Once
/// the history window has passed, a compaction drops their old versions, which no write would otherwise trigger.
/// </summary>
internal sealed class IdleShardMaintenance(NodeCore core, OpenReplicas replicas, LogRelease release)
{
    public const string TaskName = "idle shard maintenance";

    private const long QuietMemtableBytesMin = 1024 * 1024, QuietGrowthMax = 64 * 1024;

    /// <summary>
    /// A full compaction pays off only if the data written since the last one is at least one part in this many of the shard's size.
    /// </summary>
    private const int CollectedShare = 4;

    /// <summary>The number of checks per history window, so that a short window frees its space soon.</summary>
    private const int LooksPerWindow = 8;

    private static readonly TimeSpan s_quietLook = TimeSpan.FromSeconds(10), s_quietLookMin = TimeSpan.FromSeconds(1);
    private long _collectionCount, _lookCount;

    /// <summary>The number of completed full compactions of idle shards.</summary>
    public long CollectionCount => Interlocked.Read(ref _collectionCount);

    /// <summary>The number of completed checks for idle shards.</summary>
    public long LookCount => Interlocked.Read(ref _lookCount);

    /// <summary>The bytes written to this node's replicas, as sampled by the checks.</summary>
    public WrittenBytes Written { get; } = new();

    // Compacts one replica if it has garbage. Returns false if the next check has to try again, unless the replica is gone.
    private async ValueTask<bool> CollectAsync(ShardReplica shard, Timestamp grewAt)
    {
        try
        {
            if (await shard.Garbage.IsNearlyAllLiveAsync(core.Stopping).ConfigureAwait(false))
                return true;
            if (!await core.Tasks.RunAsync("idle shard compaction", detail: null, shard.Shard.Value,
                _ => shard.CompactAsync(grewAt, core.Stopping).AsTask()).ConfigureAwait(false))
                return false;
            Interlocked.Increment(ref _collectionCount);
            core.Tasks.NoteSuccess(TaskName);
            return true;
        }
        catch (Exception error) when (error is IOException or ShardForgeException or UnauthorizedAccessException or ObjectDisposedException)
        {
            core.Logger.LogNotReleased(core.NodeId, shard.Replica, error);
            core.Tasks.NoteFailure(TaskName, error);
            return false;
        }
    }

    /// <summary>
    /// The background loop. It flushes a shard that has a large memtable but few writes since the last check, and releases pooled buffers
    /// when all shards are idle.
    /// </summary>
    public Task RunAsync(Func<TimeSpan> historyWindow)
    {
        Dictionary<ReplicaId, long> written = [];
        Dictionary<ReplicaId, (long CollectedAt, Timestamp GrewAt)> grown = [];
        RecurringTask task = new(TaskName, () => LookAfter(historyWindow()), LookAsync)
        {
            Clock = core.Config.TimeProvider,
            NotesSuccess = true,
        };
        return core.Tasks.RepeatAsync(task, core.Stopping);

        async Task LookAsync()
        {
            bool isQuiet = true;
            long growthOfAll = 0;
            foreach (ShardReplica shard in replicas.Shards)
            {
                if (shard.EngineStatistics is not { } engine)
                    continue;
                long growth = engine.UserBytesWritten - written.GetValueOrDefault(shard.Replica);
                growthOfAll += Math.Max(0, growth);
                bool isLeftAlone = growth is >= 0 and <= QuietGrowthMax;
                if (isLeftAlone && engine.MemtableBytes >= QuietMemtableBytesMin)
                    release.Want(shard.Replica);
                isQuiet &= isLeftAlone;
                written[shard.Replica] = engine.UserBytesWritten;
                (long collectedAt, Timestamp grewAt) = grown.GetValueOrDefault(shard.Replica);
                if (!isLeftAlone)
                    grown[shard.Replica] = (Math.Min(collectedAt, engine.UserBytesWritten), core.Metadata.Timestamps.LastKnown);
                else if (shard.HistoryLimit > grewAt && engine.UserBytesWritten - collectedAt is var grew && grew > QuietGrowthMax
                    && grew >= (engine.DiskBytes + engine.ColdBytes) / CollectedShare)
                    grown[shard.Replica] = (await CollectAsync(shard, grewAt).ConfigureAwait(false) ? engine.UserBytesWritten : collectedAt,
                        grewAt);
            }

            Written.Add(core.Config.TimeProvider.GetUtcNow(), growthOfAll);
            if (isQuiet)
                core.Resources.ReleaseUnused();
            Interlocked.Increment(ref _lookCount);
        }
    }

    private static TimeSpan LookAfter(TimeSpan historyWindow)
    {
        TimeSpan look = historyWindow / LooksPerWindow;
        return look > s_quietLook ? s_quietLook : look < s_quietLookMin ? s_quietLookMin : look;
    }
}
