using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>What an administrator asks of a cluster and does to it: the one door for the command line, the console and scripts.</summary>
/// <remarks>
/// Inside the node's process it is <see cref="P:ShardForge.ShardForgeCluster.Admin"/>; from another process <see cref="AdminConnection"/>
/// has the same members. Safe for concurrent use. Errors are those of
/// <see cref="ShardForgeCluster"/>.
/// </remarks>
public interface IClusterAdmin
{
    /// <summary>
    /// Nodes, shards, health and what is wrong. Every node that is connected is asked for its part, for a second at most; of one that does
    /// not answer, the rest stays unknown.
    /// </summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<ClusterOverview> GetStatusAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// The row, table and advisory locks that SQL sessions hold or wait for, and the keys of commits that are not decided, oldest first.
    /// Each node that answers within a second lists at most 10,000 rows and 10,000 keys.
    /// </summary>
    /// <remarks>Advisory locks, the names of tables and <see cref="LockOverview.WaitsFor"/> are left out if the cluster cannot tell them
    /// within three seconds, as when a shard has no leader.</remarks>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IReadOnlyList<LockOverview>> GetLocksAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// The transactions behind those locks, oldest first. One that neither holds a lock nor waits for one is not among them.
    /// </summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IReadOnlyList<TransactionOverview>> GetTransactionsAsync(CancellationToken cancellationToken = default);

    /// <summary>Asks the leader of each shard, one after the other, and says how long each took.</summary>
    /// <param name="commits">True: a real commit, the deletion of a key that does not exist. False: a read.</param>
    /// <param name="cancellationToken">Ends it.</param>
    Task<IReadOnlyList<ShardPing>> PingAsync(bool commits = false, CancellationToken cancellationToken = default);

    /// <summary>As <see cref="IKeyValueStore.GetAsync"/>.</summary>
    /// <param name="key">The key.</param>
    /// <param name="options">How to read; null: the defaults.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// As <see cref="IKeyValueStore.ScanAsync"/>, with the time at which a value expires. From another process, a consumer that takes
    /// nothing for half a minute ends it.
    /// </summary>
    /// <param name="range">Which keys.</param>
    /// <param name="options">Direction, limit and moment; null: the defaults.</param>
    /// <param name="cancellationToken">Ends it.</param>
    IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>Where a key is, whether it exists or not.</summary>
    /// <param name="key">The key.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<KeyLocation> LocateAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Every change of a range, as it is committed: as <c>ShardForgeCluster.WatchAsync</c>.</summary>
    /// <param name="range">Which keys.</param>
    /// <param name="from">From where on; <see cref="FeedPosition.Now"/>: what comes from now on.</param>
    /// <param name="cancellationToken">Ends it.</param>
    IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken = default);

    /// <summary>Puts and deletes, all or nothing.</summary>
    /// <param name="batch">Left unchanged until the task ends.</param>
    /// <param name="cancellationToken">Cancelled while the write is in flight: it may happen.</param>
    Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default);

    /// <summary>
    /// Hands the leadership of a shard to its replica on a node, which is to lead from then on while it can. Completes when it does.
    /// </summary>
    /// <param name="shardId">The shard.</param>
    /// <param name="nodeId">A node that has a replica of it.</param>
    /// <param name="dryRun">True: says what would happen, and changes nothing.</param>
    /// <param name="cancellationToken">Ends the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">It cannot be done; the message says why. Nothing was changed. A dry run has it as its
    /// answer.</exception>
    /// <remarks>
    /// The cluster keeps the number of leaders about even: where a node would then lead two shards more than another, it gives one
    /// of them away in exchange, which the answer names.
    /// </remarks>
    Task<AdminAction> MoveLeaderAsync(int shardId, string nodeId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>As <see cref="M:ShardForge.ShardForgeCluster.SplitShardAsync(System.Int32,System.Threading.CancellationToken)"/>.</summary>
    /// <param name="shardId">The shard.</param>
    /// <param name="dryRun">True: says what would happen, and changes nothing.</param>
    /// <param name="cancellationToken">Ends the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">It cannot be done; the message says why. Nothing was changed. A dry run has it as its
    /// answer.</exception>
    Task<AdminAction> SplitShardAsync(int shardId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// As <see cref="M:ShardForge.ShardForgeCluster.RemoveNodeAsync(System.String,System.Threading.CancellationToken)"/>.
    /// </summary>
    /// <param name="nodeId">The node.</param>
    /// <param name="dryRun">True: says what would happen, and changes nothing.</param>
    /// <param name="cancellationToken">Ends the wait, not the removal.</param>
    /// <exception cref="InvalidOperationException">It cannot be done; the message says why. Nothing was changed. A dry run has it as its
    /// answer.</exception>
    Task<AdminAction> RemoveNodeAsync(string nodeId, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Has a node lead no shard that another one can lead, as before maintenance; it stays a member, and keeps its data. Completes when
    /// that is so.
    /// </summary>
    /// <param name="nodeId">The node.</param>
    /// <param name="ends">True: it may lead again.</param>
    /// <param name="dryRun">True: says what would happen, and changes nothing.</param>
    /// <param name="cancellationToken">Ends the wait, not the change.</param>
    /// <exception cref="InvalidOperationException">It cannot be done; the message says why. Nothing was changed. A dry run has it as its
    /// answer.</exception>
    Task<AdminAction> DrainNodeAsync(string nodeId, bool ends = false, bool dryRun = false, CancellationToken cancellationToken = default);

    /// <summary>
    /// Reads every file of the replicas on this node and compares the checksums, while it serves. Costs a read of all its data.
    /// </summary>
    /// <param name="cancellationToken">Ends it.</param>
    Task<DataVerification> VerifyAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Rewrites the data of the replicas on this node without what was deleted or overwritten before the history window, while it serves.
    /// </summary>
    /// <param name="cancellationToken">Ends it; what was rewritten stays so.</param>
    Task<AdminAction> CompactAsync(CancellationToken cancellationToken = default);

    /// <summary>As <c>ShardForgeCluster.BackupAsync</c>: the node writes to a folder that it sees.</summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">As there. An encryption by passphrase can be sent, one by a key service cannot. Progress is not told.</param>
    /// <param name="cancellationToken">Ends it.</param>
    Task<BackupInfo> BackupAsync(string folder, BackupOptions options, CancellationToken cancellationToken = default);

    /// <summary>As <c>ShardForgeCluster.BackupAsync</c>. From another process, everything goes through this program to the store.</summary>
    /// <param name="store">Any, with credentials that the node need not know.</param>
    /// <param name="options">As for a folder.</param>
    /// <param name="cancellationToken">Ends it.</param>
    Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default);

    /// <summary>As <c>ShardForgeCluster.RestoreAsync</c>. From another process, everything comes through this program from the
    /// store.</summary>
    /// <param name="store">Any, with credentials that the node need not know.</param>
    /// <param name="options">As for a folder.</param>
    /// <param name="cancellationToken">Ends it.</param>
    Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default);

    /// <summary>As <c>ShardForgeCluster.RestoreAsync</c>: the node reads from a folder that it sees.</summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">As there. An encryption by passphrase can be sent, one by a key service cannot. Progress is not told.</param>
    /// <param name="cancellationToken">Ends it.</param>
    Task<RestoreInfo> RestoreAsync(string folder, RestoreOptions options, CancellationToken cancellationToken = default);

    /// <summary>Opens a session of SQL.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IAdminSqlSession> OpenSqlAsync(CancellationToken cancellationToken = default);

    /// <summary>The tables of the SQL layer, by schema and name.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IReadOnlyList<TableOverview>> GetTablesAsync(CancellationToken cancellationToken = default);

    /// <summary>The settings of the cluster that can be changed while it runs, with what counts now.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken = default);

    /// <summary>The last changes of settings, the newest first.</summary>
    /// <param name="name">Of one setting; null: of all.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <exception cref="ConfigurationException">There is no such setting.</exception>
    Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(string? name = null, CancellationToken cancellationToken = default);

    /// <summary>Changes a setting, as <c>ShardForgeCluster.Settings</c> does.</summary>
    /// <param name="name">As in <c>history.window</c>.</param>
    /// <param name="value">The new value; null: its default.</param>
    /// <param name="dryRun">True: says what would happen, and changes nothing.</param>
    /// <param name="by">Who asks, for the history; null: not told.</param>
    /// <param name="cancellationToken">Ends the wait; it may be changed all the same.</param>
    /// <exception cref="ConfigurationException">There is no such setting, or it cannot have that value. Nothing was changed.</exception>
    Task<AdminAction> SetSettingAsync(
        string name, string? value, bool dryRun = false, string? by = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Has the node send every change to a folder that it sees, as <c>ShardForgeCluster.StartArchiveAsync</c>, until it is told to stop or
    /// is stopped itself.
    /// </summary>
    /// <param name="folder">A full path on the node's machine.</param>
    /// <param name="options">The chain.</param>
    /// <param name="cancellationToken">Ends the start.</param>
    /// <exception cref="InvalidOperationException">The node keeps an archive of that chain already.</exception>
    Task StartArchiveAsync(string folder, ArchiveOptions options, CancellationToken cancellationToken = default);

    /// <summary>
    /// Has the node send every change to a store of the caller, for as long as this call lasts: until <see cref="StopArchiveAsync"/>.
    /// </summary>
    /// <param name="store">Every byte goes through the caller, so the node needs no credentials.</param>
    /// <param name="storeName">What <see cref="GetArchivesAsync"/> shows of the store.</param>
    /// <param name="options">The chain.</param>
    /// <param name="cancellationToken">Ends it. What is pending then waits in the cluster for the next archive of the chain.</param>
    /// <returns>How far it came.</returns>
    /// <exception cref="InvalidOperationException">The node keeps an archive of that chain already.</exception>
    /// <exception cref="OutcomeUnknownException">The connection to the node was lost. Call again: it goes on without a gap.</exception>
    Task<ArchiveStatus> RunArchiveAsync(
        IObjectStore store, string storeName, ArchiveOptions options, CancellationToken cancellationToken = default);

    /// <summary>The archives that this node was asked to keep.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task<IReadOnlyList<ArchiveStatus>> GetArchivesAsync(CancellationToken cancellationToken = default);

    /// <summary>Sends what is pending, and ends an archive that this node was asked to keep.</summary>
    /// <param name="chain">Its chain.</param>
    /// <param name="cancellationToken">Ends the wait; it ends all the same.</param>
    /// <returns>How far it came.</returns>
    /// <exception cref="InvalidOperationException">The node keeps none of that chain.</exception>
    Task<ArchiveStatus> StopArchiveAsync(string chain, CancellationToken cancellationToken = default);

    /// <summary>Ends a hold on history, whoever took it: what it keeps may go. Nothing happens where there is none of that name.</summary>
    /// <param name="name">As in <see cref="ClusterOverview.Holds"/>.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    Task DropHoldAsync(string name, CancellationToken cancellationToken = default);
}
