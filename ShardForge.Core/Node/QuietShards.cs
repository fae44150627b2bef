using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>
/// Tidies up shards that were filled and are left alone. They give back the memory of their memtables, the log what it kept for them, and, once
/// the limit of history has passed what was written, the disk what old versions take: without writes no compaction would come by.
/// </summary>
internal sealed class QuietShards(NodeCore core, OpenReplicas replicas, LogRelease release)
{
    public const string TaskName = "compaction of quiet shards";

    private const long QuietMemtableBytesMin = 1024 * 1024, QuietGrowthMax = 64 * 1024;

    /// <summary>What came since the last collection must be so large a part of what there is, or merging all of it would not pay.</summary>
    private const int CollectedShare = 4;

    /// <summary>Looks in a history window, so that a short one is followed by a short wait.</summary>
    private const int LooksPerWindow = 8;

    private static readonly TimeSpan s_quietLook = TimeSpan.FromSeconds(10), s_quietLookMin = TimeSpan.FromSeconds(1);
    private long _collectionCount, _lookCount;

    /// <summary>Shards that were left alone and of which all was merged, for the sake of old versions; counted when it is done.</summary>
    public long CollectionCount => Interlocked.Read(ref _collectionCount);

    /// <summary>Looks for shards that were left alone; counted when one is over.</summary>
    public long LookCount => Interlocked.Read(ref _lookCount);

    /// <summary>What the looks have seen come in.</summary>
    public WrittenBytes Written { get; } = new();

    // One replica at a time. False: the next look tries again; where the replica is gone, it is not met again.
    private async ValueTask<bool> CollectAsync(ShardReplica shard, Timestamp grewAt)
    {
        try
        {
            if (!await shard.CompactAsync(grewAt, core.Stopping).ConfigureAwait(false))
                return false;
            Interlocked.Increment(ref _collectionCount);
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
    /// Looks now and then: a shard that was hardly written to since the last look and holds much is flushed; when all are left alone, kept
    /// buffers go too.
    /// </summary>
    public async Task RunAsync(Func<TimeSpan> historyWindow)
    {
        Dictionary<ReplicaId, long> written = [];
        Dictionary<ReplicaId, (long CollectedAt, Timestamp GrewAt)> grown = [];
        try
        {
            using PeriodicTimer timer = new(LookAfter(historyWindow()), core.Config.TimeProvider);
            while (await timer.WaitForNextTickAsync(core.Stopping).ConfigureAwait(false))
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
                        && grew >= engine.DiskBytes / CollectedShare)
                        grown[shard.Replica] = (await CollectAsync(shard, grewAt).ConfigureAwait(false) ? engine.UserBytesWritten : collectedAt,
                            grewAt);
                }

                Written.Add(core.Config.TimeProvider.GetUtcNow(), growthOfAll);
                if (isQuiet)
                    core.Resources.ReleaseUnused();
                Interlocked.Increment(ref _lookCount);
                if (LookAfter(historyWindow()) is var look && look != timer.Period)
                    timer.Period = look;
            }
        }
        catch (OperationCanceledException)
        {
            // The node stops.
        }
    }

    private static TimeSpan LookAfter(TimeSpan historyWindow)
    {
        TimeSpan look = historyWindow / LooksPerWindow;
        return look > s_quietLook ? s_quietLook : look < s_quietLookMin ? s_quietLookMin : look;
    }
}
