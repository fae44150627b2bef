using ShardForge.Backup;
using ShardForge.Metadata;
using ShardForge.Sql.Session;

namespace ShardForge.Admin;

/// <summary>What administration needs of the node that it runs in; the layer above wires it.</summary>
internal interface IAdminHost
{
    /// <summary>The permissions of backup folders that the node creates, or null for the default.</summary>
    UnixFileMode? DirectoryMode { get; }

    ClusterStatus GetStatus();

    /// <summary>What the node knows of the cluster; null: it is no member yet.</summary>
    ClusterState? State { get; }

    bool IsReachable(string nodeId);

    /// <summary>Smoothed time of a message to a node and back; null: not known.</summary>
    TimeSpan? RoundTripOf(string nodeId);

    /// <summary>What this node itself knows: of its replicas, its disk.</summary>
    NodeReport GetReport();

    /// <summary>Locks in the shards that this node leads.</summary>
    IReadOnlyList<LockOverview> GetLocks(int countMax);

    /// <summary>
    /// Asks another node the question that <see cref="AdminPeers"/> answers there; null: it is not connected, of an older build, or silent.
    /// </summary>
    Task<byte[]?> AskAsync(string nodeId, ReadOnlyMemory<byte> question, TimeSpan timeout, CancellationToken cancellationToken);

    Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken);

    IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken);

    Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken);

    IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken);

    /// <summary>Merges all that the engines of this node hold.</summary>
    Task CompactAsync(CancellationToken cancellationToken);

    /// <summary>The leader of a shard answers that it leads.</summary>
    Task PingAsync(ShardId shard, CancellationToken cancellationToken);

    /// <summary>A shard is to be led by that replica while it can.</summary>
    Task PreferLeaderAsync(ShardId shard, ReplicaId replica, CancellationToken cancellationToken);

    Task<int> SplitShardAsync(int shardId, CancellationToken cancellationToken);

    Task RemoveNodeAsync(string nodeId, CancellationToken cancellationToken);

    Task<DataVerification> VerifyAsync(CancellationToken cancellationToken);

    Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken);

    Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken);

    NodeArchives Archives { get; }

    /// <summary>Writes entries, of tables too, as fast as it goes; not in one transaction. Gives how many there were.</summary>
    Task<long> FillAsync(IEnumerable<ScanEntry> entries, CancellationToken cancellationToken);

    Task DropHoldAsync(string name, CancellationToken cancellationToken);

    /// <summary>SQL on this node.</summary>
    SqlEngine Sql { get; }

    Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken);

    Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(ClusterSetting? setting, CancellationToken cancellationToken);

    Task<SettingValue> SetSettingAsync(ClusterSetting setting, string? value, string? by, CancellationToken cancellationToken);
}

/// <summary>What a node says of itself to another one that is asked for an overview. Travels as JSON: fields may be added.</summary>
internal sealed record NodeReport
{
    public required string Version { get; init; }

    public required NodeStatistics Statistics { get; init; }

    public IReadOnlyList<ReplicaReport> Replicas { get; init; } = [];
}

/// <summary>The same of one replica.</summary>
internal sealed record ReplicaReport
{
    public required int Shard { get; init; }

    public bool IsLeader { get; init; }

    public long CommitIndex { get; init; }

    public long AppliedIndex { get; init; }

    public long Bytes { get; init; }

    public long Reads { get; init; }

    public long Writes { get; init; }

    public string? Fault { get; init; }
}
