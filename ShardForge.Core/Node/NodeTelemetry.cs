using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Node.Cold;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Storage;
using ShardForge.Transactions.History;

namespace ShardForge.Node;

/// <summary>The node's own metrics and statistics, for its gauges, the administration API and a console.</summary>
/// <remarks>Values are computed on demand from local state; no other node is asked. Thread-safe.</remarks>
/// <param name="core">The node's shared services.</param>
/// <param name="replicas">The node's open replicas.</param>
/// <param name="status">The node's view of the cluster.</param>
/// <param name="feeds">The change feeds that are open on the node.</param>
/// <param name="repair">The scrubbing and rebuilding of replicas.</param>
internal sealed class NodeTelemetry(NodeCore core, OpenReplicas replicas, StatusReport status, OpenFeeds feeds, NodeRepair repair)
{
    /// <inheritdoc cref="NodeRuntime.Cold"/>
    public ColdUpkeep? Cold { get; init; }

    /// <summary>The status of the node's background loops and long-running tasks.</summary>
    public IReadOnlyList<BackgroundTaskStatus> Tasks => core.Tasks.All;

    /// <summary>The sum of the statistics of all storage engines on this node.</summary>
    public StorageStatistics GetStorageStatistics() => StatisticsSum.Of([.. GetStatisticsByShard().Values]);

    /// <summary>The statistics of each shard's storage engine.</summary>
    public IReadOnlyDictionary<ShardId, StorageStatistics> GetStatisticsByShard()
    {
        Dictionary<ShardId, StorageStatistics> byShard = [];
        foreach (ShardReplica replica in replicas.Shards)
        {
            try
            {
                byShard[replica.Shard] = replica.Engine.GetStatistics();
            }
            catch (ObjectDisposedException)
            {
                // The engine has just been closed or replaced by a snapshot.
            }
        }

        return byShard;
    }

    /// <summary>Reads the values of the gauges, or returns null before the node is a member of a cluster.</summary>
    public NodeReadings? Read()
    {
        if (core.Metadata.Current is not { } state)
            return null;
        ClusterStatus now = status.Get();
        StorageStatistics storage = GetStorageStatistics();
        (long cacheHits, long cacheMisses) = core.Resources.CacheReads;
        return new NodeReadings
        {
            ShardsLed = now.Shards.Count(shard => shard.LeaderNodeId is { } leader && core.IsThisNode(leader)),
            ShardsLeaderless = now.Shards.Count(static shard => shard.LeaderNodeId is null),
            ReplicasFaulted = now.Shards.Sum(static shard => shard.Replicas.Count(static replica => replica.Fault is not null)),
            NodesDisconnected = now.Nodes.Count(static node => !node.IsConnected),
            HealthProblems = now.Problems.Count,
            Services = !core.IsThisNode(core.Services.NodeId) ? [] :
            [
                .. core.Services.Own.GroupBy(static service => service.Name, StringComparer.Ordinal).Select(static all => (all.Key,
                    all.Max(static it => !it.IsElected ? (long?)null : it.RunsFor is null ? 0 : 1),
                    all.Sum(static it => (long)it.Failures))),
            ],
            ReplicasMissing = CountMissing(state),
            ReplicasLag = replicas.Groups.Select(static group => Lag(group.Value)).DefaultIfEmpty().Max(),
            SqlConnections = core.Instruments.SqlConnections,
            AdmissionWaiting = core.Admission.Read().Waiting,
            AdmissionRefused = core.Admission.Read().Refused,
            ProposalsPending = replicas.Shards.Sum(static replica => (long)replica.WritesUnderWay),
            StorageBytes = storage.DiskBytes,
            CompactionDebtBytes = storage.CompactionDebtBytes,
            DiskFreeBytes = core.Config.DataDirectory is null ? null : core.Disks.All.Min(static disk => disk.Measure()?.FreeBytes),
            DisksFailed = core.Disks.All.Count(static disk => (disk.Missing ?? disk.Failure) is not null),
            ReplicasCorrupt = repair.UnsoundCount,
            ReplicasRebuilt = repair.Mover.RebuiltCount,
            ScrubbedBytes = repair.Scrubber.Bytes,
            LinkQueuedBytes = state.Nodes.Sum(node => core.Network.GetStatistics(node.NodeId)?.QueuedBytes ?? 0),
            ClosedTimestampAge = AgeOf(OldestClosed()),
            HoldAge = HoldAge(state, now),
            FeedLag = AgeOf(feeds.Slowest()),
            BackupAge = AgeOf(core.Instruments.BackedUpTo),
            CertificateExpiresIn = CertificateExpiresIn(),
            CacheHits = cacheHits,
            CacheMisses = cacheMisses,
            QueuedReads = core.Resources.Reads.Queued,
            ColdBytes = Cold is null ? null : storage.ColdBytes,
            ColdCacheBytes = core.Resources.Cold?.CacheBytes,
            ColdUploadedBytes = Cold?.UploadedBytes,
            ColdFetchedBytes = core.Resources.Cold?.Objects?.FetchedBytes,
            ColdErrors = core.Resources.Cold?.Objects?.ErrorCount,
        };
    }

    /// <summary>The oldest closed timestamp of the local replicas, or null if none has one yet, as in a cluster's first seconds.</summary>
    private Timestamp? OldestClosed() =>
        replicas.Shards.Select(static replica => (Timestamp?)replica.ClosedTimestamp)
            .Where(static closed => closed is { IsZero: false }).Min();

    private static long Lag(IRaftGroup group) => Math.Max(0, group.CommitIndex.Value - group.AppliedIndex.Value);

    /// <summary>The number of missing or unreachable replicas in the shards that this node leads.</summary>
    private long CountMissing(ClusterState state)
    {
        NodeInfo[] hosts = [.. state.Nodes.Where(static node => !node.IsRemoved)];
        return state.Shards.Where(shard => replicas.FindShard(shard.Shard) is { IsServing: true })
            .Sum(shard => (long)Math.Max(0,
                state.ReplicasWanted(shard, hosts) - shard.Group.Replicas.Count(replica => core.IsReachable(replica.NodeId))));
    }

    /// <summary>
    /// The age in seconds of the oldest thing that blocks garbage collection: a history hold in the cluster, or a snapshot open on this
    /// node.
    /// </summary>
    private double? HoldAge(ClusterState state, ClusterStatus now)
    {
        Timestamp present = core.Metadata.Timestamps.LastKnown;
        double? held = state.Holds.Where(hold => hold.Kind == HoldKind.History && hold.Expires > present).Max(hold => AgeOf(hold.At));
        double? open = now.OldestSnapshotAge?.TotalSeconds;
        return held is null || open > held ? open : held;
    }

    /// <summary>The age of a timestamp in seconds, by the last known cluster time.</summary>
    private double? AgeOf(Timestamp? moment) => moment is { IsZero: false } known
        ? Math.Max(0, (core.Metadata.Timestamps.LastKnown.Time - known.Time).TotalSeconds)
        : null;

    private double? CertificateExpiresIn()
    {
        try
        {
            DateTime? end = core.Config.PeerTls?.Certificate().NotAfter.ToUniversalTime();
            return (end - core.Config.TimeProvider.GetUtcNow().UtcDateTime)?.TotalSeconds;
        }
        catch (Exception)
        {
            // The user's certificate callback failed. The next connection will report the error.
            return null;
        }
    }
}
