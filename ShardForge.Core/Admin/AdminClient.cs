using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>The base of <see cref="AdminConnection"/> and of a node's own <see cref="IClusterAdmin"/>. Thread-safe.</summary>
/// <remarks>Each command becomes a request, which the node carries out and audits in the same way wherever it came from.</remarks>
public abstract class AdminClient : IClusterAdmin
{
    private protected AdminClient()
    {
    }

    /// <inheritdoc/>
    public Task<ClusterOverview> GetStatusAsync(CancellationToken cancellationToken = default) =>
        AskAsync<ClusterOverview>(new() { Command = AdminCommand.Status }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<BackgroundTaskStatus>> GetTasksAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<BackgroundTaskStatus>>(new() { Command = AdminCommand.Tasks }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelTaskAsync(string nodeId, long id, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.CancelTask, Node = nodeId, TaskId = id, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<LockOverview>> GetLocksAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<LockOverview>>(new() { Command = AdminCommand.Locks }, cancellationToken);

    /// <inheritdoc/>
    public async Task<IReadOnlyList<TransactionOverview>> GetTransactionsAsync(CancellationToken cancellationToken = default) =>
        TransactionOverview.Of(await GetLocksAsync(cancellationToken).ConfigureAwait(false));

    /// <inheritdoc/>
    public Task<IReadOnlyList<NodeMetrics>> GetMetricsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<NodeMetrics>>(new() { Command = AdminCommand.Metrics }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<ShardPing>> PingAsync(bool commits = false, CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<ShardPing>>(new() { Command = AdminCommand.Ping, Commits = commits }, cancellationToken);

    /// <inheritdoc/>
    public Task<KeyLocation> LocateAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        AskAsync<KeyLocation>(new() { Command = AdminCommand.Locate, Key = key.ToArray() }, cancellationToken);

    /// <inheritdoc/>
    public Task<ConsistencyReport> CheckAsync(CancellationToken cancellationToken = default) =>
        AskAsync<ConsistencyReport>(new() { Command = AdminCommand.Check }, cancellationToken);

    /// <inheritdoc/>
    public Task<BackupOverview> GetBackupsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<BackupOverview>(new() { Command = AdminCommand.Backups }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> BackupNowAsync(bool full = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.BackupNow, Full = full, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public async Task<AdminAction> FinishUpgradeAsync(bool dryRun = false, CancellationToken cancellationToken = default)
    {
        // A node knows only its own level, so beside a newer node it would call the upgrade finished.
        ClusterOverview status = await GetStatusAsync(cancellationToken).ConfigureAwait(false);
        if (status.Nodes.FirstOrDefault(node => node.Id == status.Node) is { } asked
            && status.Nodes.Any(node => UpgradeFinish.IsOlder(asked.Version, node.Version)))
            return UpgradeFinish.Refuse($"{status.Node} runs an older version", dryRun);
        return await AskAsync<AdminAction>(new() { Command = AdminCommand.FinishUpgrade, DryRun = dryRun }, cancellationToken)
            .ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public Task<AdminAction> CompactAsync(CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.Compact }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> AdoptAsync(CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.Adopt }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> StartPurgeAsync(long? bytesPerSecond = null, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.StartPurge, BytesPerSecond = bytesPerSecond }, cancellationToken);

    /// <inheritdoc/>
    public Task<PurgeStatus> GetPurgeAsync(CancellationToken cancellationToken = default) =>
        AskAsync<PurgeStatus>(new() { Command = AdminCommand.PurgeStatus }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelPurgeAsync(CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.CancelPurge }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> MoveLeaderAsync(
        int shardId, string nodeId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(
            new() { Command = AdminCommand.MoveLeader, Shard = shardId, Node = nodeId, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> SplitShardAsync(int shardId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.SplitShard, Shard = shardId, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> RemoveNodeAsync(string nodeId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.RemoveNode, Node = nodeId, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> DrainNodeAsync(
        string nodeId, bool ends = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.DrainNode, Node = nodeId, Ends = ends, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<DataVerification> VerifyAsync(CancellationToken cancellationToken = default) =>
        AskAsync<DataVerification>(new() { Command = AdminCommand.Verify }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<ArchiveStatus>> GetArchivesAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<ArchiveStatus>>(new() { Command = AdminCommand.Archives }, cancellationToken);

    /// <inheritdoc/>
    public Task<ArchiveStatus> StopArchiveAsync(string chain, CancellationToken cancellationToken = default) =>
        AskAsync<ArchiveStatus>(new() { Command = AdminCommand.StopArchive, Chain = chain }, cancellationToken);

    /// <inheritdoc/>
    public Task DropHoldAsync(string name, CancellationToken cancellationToken = default) =>
        AskAsync<AdminValue>(new() { Command = AdminCommand.DropHold, Name = name }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<DatabaseOverview>> GetDatabasesAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<DatabaseOverview>>(new() { Command = AdminCommand.Databases }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<TableOverview>> GetTablesAsync(string? database = null, CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<TableOverview>>(
            string.IsNullOrEmpty(database) ? new() { Command = AdminCommand.Tables }
                : new() { Command = AdminCommand.TablesInDatabase, Database = database },
            cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<StatementOverview>> GetStatementsAsync(int limit = 100, CancellationToken cancellationToken = default) =>
        AskAsync<ClusterListing<StatementOverview>>(new() { Command = AdminCommand.Statements, Limit = limit }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> ResetStatementsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(new() { Command = AdminCommand.ResetStatements }, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<SlowStatement>> GetSlowStatementsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<ClusterListing<SlowStatement>>(new() { Command = AdminCommand.SlowStatements }, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<SessionOverview>> GetSessionsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<ClusterListing<SessionOverview>>(new() { Command = AdminCommand.Sessions }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelSessionAsync(
        int processId, bool terminates = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(
            new() { Command = AdminCommand.CancelSession, ProcessId = processId, Ends = terminates, DryRun = dryRun }, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<ClusterEvent>> GetEventsAsync(int limit = 100, CancellationToken cancellationToken = default) =>
        AskAsync<ClusterListing<ClusterEvent>>(new() { Command = AdminCommand.Events, Limit = limit }, cancellationToken);

    /// <inheritdoc/>
    public Task RecordActionAsync(string text, string? by = null, CancellationToken cancellationToken = default) =>
        AskAsync<AdminValue>(new() { Command = AdminCommand.RecordAction, Text = text, By = by }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<SettingValue>>(new() { Command = AdminCommand.Settings }, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(string? name = null, CancellationToken cancellationToken = default) =>
        AskAsync<IReadOnlyList<SettingChange>>(new() { Command = AdminCommand.SettingHistory, Name = name }, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> SetSettingAsync(
        string name, string? value, bool dryRun = false, string? by = null, CancellationToken cancellationToken = default) =>
        AskAsync<AdminAction>(
            new() { Command = AdminCommand.SetSetting, Name = name, Text = value, DryRun = dryRun, By = by }, cancellationToken);

    /// <inheritdoc/>
    public Task<BackupInfo> BackupAsync(string folder, BackupOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<BackupInfo>(BackupRequests.Of(options) with { Folder = folder }, cancellationToken);

    /// <inheritdoc/>
    public Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<BackupInfo>(BackupRequests.Of(options).With(store), cancellationToken);

    /// <inheritdoc/>
    public Task<RestoreInfo> RestoreAsync(string folder, RestoreOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<RestoreInfo>(BackupRequests.Of(options) with { Folder = folder }, cancellationToken);

    /// <inheritdoc/>
    public Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<RestoreInfo>(BackupRequests.Of(options).With(store), cancellationToken);

    /// <inheritdoc/>
    public Task StartArchiveAsync(string folder, ArchiveOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<AdminValue>(BackupRequests.Of(options) with { Folder = folder }, cancellationToken);

    /// <inheritdoc/>
    public Task<ArchiveStatus> RunArchiveAsync(
        IObjectStore store, string storeName, ArchiveOptions options, CancellationToken cancellationToken = default) =>
        AskAsync<ArchiveStatus>(BackupRequests.Of(options).With(store) with { Name = storeName }, cancellationToken);

    /// <inheritdoc/>
    public abstract Task<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default);

    /// <inheritdoc/>
    public abstract IAsyncEnumerable<ScanEntry> ScanAsync(
        KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default);

    /// <inheritdoc/>
    public abstract IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, CancellationToken cancellationToken = default);

    /// <inheritdoc/>
    public abstract Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default);

    /// <inheritdoc/>
    public abstract Task<IAdminSqlSession> OpenSqlAsync(string? database = null, CancellationToken cancellationToken = default);

    /// <inheritdoc/>
    public abstract Task<IAdminSqlSession> OpenSqlAsRoleAsync(
        string role, bool readOnly, string? database = null, CancellationToken cancellationToken = default);

    /// <summary>Has <see cref="AdminDispatcher"/> carry out a request, and returns its answer.</summary>
    private protected abstract Task<T> AskAsync<T>(AdminRequest request, CancellationToken cancellationToken);
}
