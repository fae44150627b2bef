using ShardForge.Backup;
using ShardForge.Backup.Schedule;
using ShardForge.Metadata;
using ShardForge.Sql.Session;

namespace ShardForge.Admin;

/// <summary>The services that administration needs from its node. The node layer above implements them.</summary>
internal interface IAdminHost
{
    /// <summary>The permissions of backup folders that the node creates, or null for the default.</summary>
    UnixFileMode? DirectoryMode { get; }

    ClusterStatus GetStatus();

    /// <summary>The node's view of the cluster metadata, or null if the node is not a member yet.</summary>
    ClusterState? State { get; }

    bool IsReachable(string nodeId);

    /// <summary>Whether a node's disk lets it lead, as far as this node knows.</summary>
    bool MayLead(string nodeId);

    /// <summary>Reports this node's health, without I/O.</summary>
    NodeHealthReport GetHealth();

    /// <summary>Takes note of the application's services on another node.</summary>
    void Learn(ServiceReport report);

    /// <summary>Asks the other nodes for their reports, which also brings <see cref="GetStatus"/> up to date.</summary>
    Task<Dictionary<string, NodeReport>> CollectReportsAsync(CancellationToken cancellationToken);

    IReadOnlyList<BackgroundTaskStatus> GetTasks();

    /// <summary>Asks a job of this node to stop. Returns false if there is no such job that can be cancelled.</summary>
    bool TryCancelTask(long id);

    /// <summary>Reports the state of this node's own replicas and disk.</summary>
    NodeReport GetReport();

    MetricRecorder Metrics { get; }

    /// <summary>Locks in the shards that this node leads.</summary>
    IReadOnlyList<LockOverview> GetLocks(int countMax);

    /// <summary>
    /// Sends a question to <see cref="AdminPeers"/> on another node. Returns null if that node is disconnected, too old, or does not
    /// answer.
    /// </summary>
    Task<byte[]?> AskAsync(string nodeId, ReadOnlyMemory<byte> question, TimeSpan timeout, CancellationToken cancellationToken);

    Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken);

    IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken);

    Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken);

    IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken);

    /// <summary>Runs a full compaction of all storage engines on this node.</summary>
    Task CompactAsync(CancellationToken cancellationToken);

    /// <summary>Asks a shard's leader to confirm its leadership.</summary>
    Task PingAsync(ShardId shard, CancellationToken cancellationToken);

    /// <summary>Makes a replica the preferred leader of its shard.</summary>
    Task PreferLeaderAsync(ShardId shard, ReplicaId replica, CancellationToken cancellationToken);

    Task<int> SplitShardAsync(int shardId, CancellationToken cancellationToken);

    Task RemoveNodeAsync(string nodeId, CancellationToken cancellationToken);

    Task<DataVerification> VerifyAsync(CancellationToken cancellationToken);

    Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken);

    Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken);

    NodeArchives Archives { get; }

    IPurgeHost Purge { get; }

    /// <summary>Lets a storage node own all cold objects and backups, as the others then do. A client node returns false.</summary>
    bool TryAdopt();

    BackupScheduler Scheduler { get; }

    /// <summary>Bulk-loads entries, including table rows, in several transactions. Returns the number of entries.</summary>
    Task<long> FillAsync(IEnumerable<ScanEntry> entries, CancellationToken cancellationToken);

    Task DropHoldAsync(string name, CancellationToken cancellationToken);

    /// <summary>The node's SQL engine.</summary>
    SqlEngine Sql { get; }

    Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken);

    Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(ClusterSetting? setting, CancellationToken cancellationToken);

    /// <summary>Says why the cluster as it is cannot use a well-formed value, or returns null.</summary>
    Task<string?> WhySettingIsRefusedAsync(ClusterSetting setting, string? value, CancellationToken cancellationToken);

    /// <returns>Null if the setting no longer has the revision <paramref name="ifRevision"/>.</returns>
    Task<SettingValue?> SetSettingAsync(
        ClusterSetting setting, string? value, long? ifRevision, string? by, CancellationToken cancellationToken);
}

/// <summary>A node's report about itself, for a cluster overview. It is sent as JSON, so fields may be added.</summary>
internal sealed record NodeReport
{
    public required string Version { get; init; }

    public long? SettingsRevision { get; init; }

    public required NodeStatistics Statistics { get; init; }

    public IReadOnlyList<ReplicaReport> Replicas { get; init; } = [];

    /// <summary>The node's health.</summary>
    public required NodeHealthReport Health { get; init; }

    /// <summary>The smoothed round-trip times to other nodes in milliseconds.</summary>
    public required Dictionary<string, double> RoundTrips { get; init; }

    /// <summary>The recommendations about the node's own settings.</summary>
    public IReadOnlyList<string>? Recommendations { get; init; }

    /// <summary>The names of the node's backup stores.</summary>
    public IReadOnlyList<string>? BackupStores { get; init; }
}

/// <summary>The part of a node's report that describes one replica.</summary>
internal sealed record ReplicaReport
{
    public required int Shard { get; init; }

    public bool IsLeader { get; init; }

    public long CommitIndex { get; init; }

    public long AppliedIndex { get; init; }

    public long Bytes { get; init; }

    public long Reads { get; init; }

    public long Writes { get; init; }

    public double? ReadsPerSecond { get; init; }

    public double? WritesPerSecond { get; init; }

    public string? Fault { get; init; }
}
