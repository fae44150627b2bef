using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>The administration API of a cluster, which the command line, the console and scripts all use.</summary>
/// <remarks>
/// Inside a node's process, use <see cref="P:ShardForge.ShardForgeCluster.Admin"/>; from another process, use
/// <see cref="AdminConnection"/>. Thread-safe. Errors are those of <see cref="ShardForgeCluster"/>.
/// </remarks>
public interface IClusterAdmin
{
    /// <summary>
    /// Gets the cluster's nodes, shards, health and problems. Each connected node has one second to report; the details of a node that does
    /// not answer are left unknown.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<ClusterOverview> GetStatusAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Lists the background tasks of all nodes: running jobs, the last ten finished jobs of each name, and recurring tasks. A node that
    /// does not answer within three seconds has one entry in the state <see cref="BackgroundTaskState.Unknown"/>.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<BackgroundTaskStatus>> GetTasksAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Asks a backup, restore, scrub or manual compaction on any node to stop. The call that started it fails with
    /// <see cref="ShardForgeException"/>.
    /// </summary>
    /// <param name="nodeId">The task's <see cref="BackgroundTaskStatus.Node"/>.</param>
    /// <param name="id">The task's <see cref="BackgroundTaskStatus.Id"/>.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="InvalidOperationException">No such task can be cancelled. A dry run returns the reason instead.</exception>
    Task<AdminAction> CancelTaskAsync(string nodeId, long id, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// The row, table and advisory locks that SQL sessions hold or wait for, and the keys of commits that are not decided, oldest first.
    /// Each node that answers within a second lists at most 10,000 rows and 10,000 keys.
    /// </summary>
    /// <remarks>
    /// Advisory locks, the names of tables and <see cref="LockOverview.WaitsFor"/> are left out if the cluster cannot tell them within
    /// three seconds, as when a shard has no leader.
    /// </remarks>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<LockOverview>> GetLocksAsync(CancellationToken cancellationToken = default);

    /// <summary>Lists the transactions that hold or wait for locks, oldest first. Transactions without locks are not listed.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<TransactionOverview>> GetTransactionsAsync(CancellationToken cancellationToken = default);

    /// <summary>Gets the metrics of each node that answers within a second. A node that does not is left out.</summary>
    /// <remarks>A node begins to measure when it is first asked, and then measures until it stops.</remarks>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<NodeMetrics>> GetMetricsAsync(CancellationToken cancellationToken = default);

    /// <summary>Pings the leader of each shard in turn, and reports the latencies.</summary>
    /// <param name="commits">True to measure a real commit (the deletion of a nonexistent key); false to measure a read.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<IReadOnlyList<ShardPing>> PingAsync(bool commits = false, CancellationToken cancellationToken = default);

    /// <summary>Reads a key, like <see cref="IKeyValueStore.GetAsync"/>.</summary>
    /// <param name="key">The key.</param>
    /// <param name="options">The read options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Scans a range, like <see cref="IKeyValueStore.ScanAsync"/>, and includes expiry times. A remote scan fails if its consumer stalls
    /// for 30 seconds.
    /// </summary>
    /// <param name="range">The range of keys.</param>
    /// <param name="options">The direction, limit and snapshot, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>Finds the shard and nodes for a key, whether or not the key exists.</summary>
    /// <param name="key">The key.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<KeyLocation> LocateAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Streams the change feed of a range, like <c>ShardForgeCluster.WatchAsync</c>.</summary>
    /// <param name="range">The range of keys.</param>
    /// <param name="from">The position to start after; <see cref="FeedPosition.Now"/> delivers only new changes.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken = default);

    /// <summary>Writes a batch of puts and deletes atomically.</summary>
    /// <param name="batch">The operations. Do not modify the batch until the task completes.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default);

    /// <summary>
    /// Transfers the leadership of a shard to its replica on a node, which becomes the preferred leader. Completes when that replica leads.
    /// </summary>
    /// <param name="shardId">The shard.</param>
    /// <param name="nodeId">A node that has a replica of it.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">The action is impossible; the message says why. Nothing was changed. A dry run returns
    /// the reason instead of throwing.</exception>
    /// <remarks>
    /// The cluster balances leaders across nodes. If the node would then lead two shards more than another node, it gives up one of them in
    /// exchange; the result names that shard.
    /// </remarks>
    Task<AdminAction> MoveLeaderAsync(int shardId, string nodeId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Splits a shard, like <see cref="M:ShardForge.ShardForgeCluster.SplitShardAsync(System.Int32,System.Threading.CancellationToken)"/>.
    /// </summary>
    /// <param name="shardId">The shard.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">The action is impossible; the message says why. Nothing was changed. A dry run returns
    /// the reason instead of throwing.</exception>
    Task<AdminAction> SplitShardAsync(int shardId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Removes a node, like <see cref="M:ShardForge.ShardForgeCluster.RemoveNodeAsync(System.String,System.Threading.CancellationToken)"/>.
    /// </summary>
    /// <param name="nodeId">The node.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the removal.</param>
    /// <exception cref="InvalidOperationException">The action is impossible; the message says why. Nothing was changed. A dry run returns
    /// the reason instead of throwing.</exception>
    Task<AdminAction> RemoveNodeAsync(string nodeId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Drains a node before maintenance: it gives up the leadership of every shard that another node can lead, but stays a member and keeps
    /// its data. Completes when the leaders have moved.
    /// </summary>
    /// <param name="nodeId">The node.</param>
    /// <param name="ends">True to end the drain, so that the node may lead again.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">The action is impossible; the message says why. Nothing was changed. A dry run returns
    /// the reason instead of throwing.</exception>
    Task<AdminAction> DrainNodeAsync(string nodeId, bool ends = false, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Finishes a rolling upgrade: raises the cluster to this version's feature level, so that it uses the new formats and features. Older
    /// versions cannot open its data afterwards. The call does nothing if the cluster has that level already.
    /// </summary>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">A node still runs an older version. Nothing was changed. A dry run returns the reason
    /// instead of throwing.</exception>
    Task<AdminAction> FinishUpgradeAsync(bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Verifies the checksums of every replica file on this node while it keeps serving (a scrub). This reads all of the node's data.
    /// </summary>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<DataVerification> VerifyAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Compacts the replicas on this node while it keeps serving, dropping versions that were deleted or overwritten before the history
    /// window.
    /// </summary>
    /// <param name="cancellationToken">Cancels the compaction; completed work is kept.</param>
    Task<AdminAction> CompactAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Starts a purge, which replaces the files and cold objects of all nodes while clients write, until none has data from before this
    /// call. That erases what has been deleted or dropped, encrypts existing data and rotates the data keys.
    /// </summary>
    /// <remarks>
    /// The purge first waits for the history window, and for older snapshots, slots and backup chains. It goes on after restarts, and
    /// replaces a purge that is running. <see cref="PurgeExtensions.PurgeAsync"/> also waits for its end.
    /// </remarks>
    /// <param name="bytesPerSecond">The rate at which each node rewrites SSTables, or null for 64 MiB.</param>
    /// <param name="cancellationToken">Cancels the wait; the purge may still start.</param>
    Task<AdminAction> StartPurgeAsync(long? bytesPerSecond = null, CancellationToken cancellationToken = default);

    /// <summary>Returns the progress of the latest purge, what it is waiting for, and each node's bytes under each data key.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<PurgeStatus> GetPurgeAsync(CancellationToken cancellationToken = default);

    /// <summary>Stops the running purge, if there is one. What it has rewritten stays so, and the nodes keep their old data keys.</summary>
    /// <param name="cancellationToken">Cancels the wait; the purge may still be stopped.</param>
    Task<AdminAction> CancelPurgeAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Declares that this cluster is no copy of one that is still needed, so that it may delete the cold objects and scheduled backups of
    /// its earlier runs. Never call it on a volume snapshot whose original you keep.
    /// </summary>
    /// <remarks>
    /// After all storage nodes have been rebooted or moved at once, the cluster keeps such cold objects until this call, and applies no
    /// shorter retention to such backups.
    /// </remarks>
    /// <param name="cancellationToken">Cancels the wait; the call may still take effect.</param>
    Task<AdminAction> AdoptAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Compares every index with its table, and checks unique, not-null, check and foreign key constraints. All tables are read at one
    /// snapshot and without locks, while clients write.
    /// </summary>
    /// <param name="cancellationToken">Cancels the check.</param>
    Task<ConsistencyReport> CheckAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Describes the scheduled backups (the settings <c>backup.*</c>) and the times that can be restored. Each call lists the store, which
    /// can take seconds.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<BackupOverview> GetBackupsAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Makes a backup in the store of the scheduled backups, after any that is in progress. The schedule continues from it.
    /// </summary>
    /// <param name="full">True for a full backup, which may also take the chain over from another cluster or key.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the backup.</param>
    /// <exception cref="InvalidOperationException">No store is chosen, or this node does not have it. A dry run returns the reason instead
    /// of throwing.</exception>
    Task<AdminAction> BackupNowAsync(bool full = false, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>Backs up to a folder on the node's machine, like <c>ShardForgeCluster.BackupAsync</c>.</summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">The backup options. A remote call supports encryption by passphrase, but not by a key service.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<BackupInfo> BackupAsync(string folder, BackupOptions options, CancellationToken cancellationToken = default);

    /// <summary>
    /// Backs up to an object store, like <c>ShardForgeCluster.BackupAsync</c>. In a remote call, all data passes through the calling
    /// process.
    /// </summary>
    /// <param name="store">Any store. The node does not need its credentials.</param>
    /// <param name="options">The backup options, with the same restrictions as for a folder.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default);

    /// <summary>
    /// Restores from an object store, like <c>ShardForgeCluster.RestoreAsync</c>. In a remote call, all data passes through the calling
    /// process.
    /// </summary>
    /// <param name="store">Any store. The node does not need its credentials.</param>
    /// <param name="options">The restore options, with the same restrictions as for a folder.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default);

    /// <summary>Restores from a folder on the node's machine, like <c>ShardForgeCluster.RestoreAsync</c>.</summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">The restore options. A remote call supports encryption by passphrase, but not by a key service.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    Task<RestoreInfo> RestoreAsync(string folder, RestoreOptions options, CancellationToken cancellationToken = default);

    /// <summary>Opens an interactive SQL session.</summary>
    /// <param name="database">The database's name. Null or empty means the default one.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="Sql.ShardForgeSqlException">There is no such database (3D000).</exception>
    Task<IAdminSqlSession> OpenSqlAsync(string? database = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Opens a SQL session with the privileges of a role, as if that role had logged in. Only the node's own process can do this.
    /// </summary>
    /// <param name="role">The role's name. It does not need the attribute <c>login</c>.</param>
    /// <param name="readOnly">True to allow only queries, <c>EXPLAIN</c> and <c>SHOW</c>, in read-only transactions.</param>
    /// <param name="database">The database's name, or null for the default one.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="Sql.ShardForgeSqlException">There is no such role (28000) or database (3D000).</exception>
    /// <exception cref="NotSupportedException">This is a connection from another process.</exception>
    Task<IAdminSqlSession> OpenSqlAsRoleAsync(
        string role, bool readOnly, string? database = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the SQL databases with the shards and nodes on which they live, starting with the default one.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<DatabaseOverview>> GetDatabasesAsync(CancellationToken cancellationToken = default);

    /// <summary>Lists the SQL tables of a database with their estimated sizes, sorted by schema and name.</summary>
    /// <param name="database">The database's name. Null or empty means the default one.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="Sql.ShardForgeSqlException">There is no such database (3D000).</exception>
    Task<IReadOnlyList<TableOverview>> GetTablesAsync(string? database = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the SQL statements that have taken the most time over all nodes, the most expensive first.</summary>
    /// <param name="limit">The maximum number of statements, at least 1.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<ClusterListing<StatementOverview>> GetStatementsAsync(int limit = 100, CancellationToken cancellationToken = default);

    /// <summary>Discards the statement statistics of all nodes, like <c>pg_stat_statements_reset()</c>.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<AdminAction> ResetStatementsAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Lists the statements that took a second or more, or reached <c>log_min_duration_statement</c>, newest first. Each node keeps its
    /// last 100, and its slowest of the last ten minutes. <see cref="ClusterListing{T}.Total"/> counts all of those ten minutes.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<ClusterListing<SlowStatement>> GetSlowStatementsAsync(CancellationToken cancellationToken = default);

    /// <summary>Lists the SQL sessions of all nodes, and which of them block each other.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<ClusterListing<SessionOverview>> GetSessionsAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Cancels the running statement of a session on any node, or terminates the session, like <c>pg_cancel_backend</c> and
    /// <c>pg_terminate_backend</c>.
    /// </summary>
    /// <param name="processId">The session's <see cref="SessionOverview.ProcessId"/>.</param>
    /// <param name="terminates">True to close the client's connection, which rolls back its transaction.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="cancellationToken">Cancels the wait, not the signal.</param>
    /// <exception cref="InvalidOperationException">The action is impossible; the message says why. Nothing was changed. A dry run returns
    /// the reason instead of throwing.</exception>
    Task<AdminAction> CancelSessionAsync(
        int processId, bool terminates = false, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>Lists the cluster's recent events, newest first: DDL, nodes, settings, backups, moves and the console's actions.</summary>
    /// <param name="limit">The maximum number of events, at least 1.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<ClusterListing<ClusterEvent>> GetEventsAsync(int limit = 100, CancellationToken cancellationToken = default);

    /// <summary>
    /// Adds an event of the kind <c>action</c> to the history, such as what a person has done in the console, or a deployment. If the
    /// cluster cannot store the event, this node keeps it in memory.
    /// </summary>
    /// <param name="text">A sentence that says what was done.</param>
    /// <param name="by">The name of the person or program that did it, or null.</param>
    /// <param name="cancellationToken">Cancels the wait; the event may still be recorded.</param>
    Task RecordActionAsync(string text, string? by = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the cluster-wide run-time settings with their effective values.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken = default);

    /// <summary>Lists recent changes of settings, newest first.</summary>
    /// <param name="name">The name of one setting, or null for all settings.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ConfigurationException">There is no such setting.</exception>
    Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(string? name = null, CancellationToken cancellationToken = default);

    /// <summary>Changes a setting, as <c>ShardForgeCluster.Settings</c> does.</summary>
    /// <param name="name">The setting's name, such as <c>history.window</c>.</param>
    /// <param name="value">The new value, or null to reset the setting to its default.</param>
    /// <param name="dryRun">True to describe what would happen without changing anything.</param>
    /// <param name="by">The requester's name for the change history, or null.</param>
    /// <param name="cancellationToken">Cancels the wait; the change may still take effect.</param>
    /// <exception cref="ConfigurationException">There is no such setting, or it cannot have that value. Nothing was changed.</exception>
    Task<AdminAction> SetSettingAsync(
        string name, string? value, bool dryRun = false, string? by = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Starts continuous archiving to a folder on the node's machine, like <c>ShardForgeCluster.StartArchiveAsync</c>. It runs until it is
    /// stopped or the node stops.
    /// </summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">The backup chain.</param>
    /// <param name="cancellationToken">Cancels the start.</param>
    /// <exception cref="InvalidOperationException">The node is already archiving that chain.</exception>
    Task StartArchiveAsync(string folder, ArchiveOptions options, CancellationToken cancellationToken = default);

    /// <summary>
    /// Runs continuous archiving to the caller's store for as long as this call lasts, which is until <see cref="StopArchiveAsync"/>.
    /// </summary>
    /// <param name="store">The store. All data passes through the caller, so the node needs no credentials.</param>
    /// <param name="storeName">The name that <see cref="GetArchivesAsync"/> shows for the store.</param>
    /// <param name="options">The backup chain.</param>
    /// <param name="cancellationToken">Stops archiving. Pending changes are retained in the cluster for the chain's next archiver.</param>
    /// <returns>The archive's final status.</returns>
    /// <exception cref="InvalidOperationException">The node is already archiving that chain.</exception>
    /// <exception cref="OutcomeUnknownException">The connection to the node was lost. Call again: archiving resumes without a
    /// gap.</exception>
    Task<ArchiveStatus> RunArchiveAsync(
        IObjectStore store, string storeName, ArchiveOptions options, CancellationToken cancellationToken = default);

    /// <summary>Lists the archives that were started on this node through the administration API.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<ArchiveStatus>> GetArchivesAsync(CancellationToken cancellationToken = default);

    /// <summary>Sends the pending changes of an archive on this node, and stops it.</summary>
    /// <param name="chain">The archive's backup chain.</param>
    /// <param name="cancellationToken">Cancels the wait; the archive still stops.</param>
    /// <returns>The archive's final status.</returns>
    /// <exception cref="InvalidOperationException">The node is not archiving that chain.</exception>
    Task<ArchiveStatus> StopArchiveAsync(string chain, CancellationToken cancellationToken = default);

    /// <summary>
    /// Drops a retention hold, whoever took it, so that its history can be garbage-collected. Does nothing if there is no such hold.
    /// </summary>
    /// <param name="name">The hold's name, as listed in <see cref="ClusterOverview.Holds"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task DropHoldAsync(string name, CancellationToken cancellationToken = default);
}
