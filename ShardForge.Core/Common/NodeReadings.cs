namespace ShardForge.Common;

/// <summary>The values of a node's gauges at one moment. A value is null if it is unknown or does not apply to the node.</summary>
internal sealed record NodeReadings
{
    public int? ShardsLed { get; init; }

    public int? ShardsLeaderless { get; init; }

    public int? ReplicasFaulted { get; init; }

    public int? NodesDisconnected { get; init; }

    public long? HealthProblems { get; init; }

    /// <summary>The application's services on this node. <c>Leads</c> is null for one that runs on every copy.</summary>
    public IReadOnlyList<(string Name, long? Leads, long Failures)> Services { get; init; } = [];

    public long? ReplicasMissing { get; init; }

    public long? ReplicasLag { get; init; }

    public long? ProposalsPending { get; init; }

    public long? StorageBytes { get; init; }

    public long? CompactionDebtBytes { get; init; }

    public long? DiskFreeBytes { get; init; }

    public long? DisksFailed { get; init; }

    public long? ReplicasCorrupt { get; init; }

    public long? ReplicasRebuilt { get; init; }

    public long? ScrubbedBytes { get; init; }

    public long? LinkQueuedBytes { get; init; }

    /// <summary>The age in seconds. All ages and times in this record use seconds.</summary>
    public double? ClosedTimestampAge { get; init; }

    public double? HoldAge { get; init; }

    public long? SqlConnections { get; init; }

    public long? AdmissionWaiting { get; init; }

    public long? AdmissionRefused { get; init; }

    public double? FeedLag { get; init; }

    public double? BackupAge { get; init; }

    public double? CertificateExpiresIn { get; init; }

    /// <summary>The number of block cache hits since the node started.</summary>
    public long? CacheHits { get; init; }

    public long? CacheMisses { get; init; }

    public long? QueuedReads { get; init; }

    public long? ColdBytes { get; init; }

    public long? ColdCacheBytes { get; init; }

    public long? ColdUploadedBytes { get; init; }

    public long? ColdFetchedBytes { get; init; }

    public long? ColdErrors { get; init; }
}
