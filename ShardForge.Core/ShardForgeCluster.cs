using System.Net;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Node.Clients;
using ShardForge.Replication.Protocol;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Transactions;

namespace ShardForge;

/// <summary>
/// The database, with this process as one of its nodes. Open it once per data directory and share the instance: all members are
/// thread-safe.
/// </summary>
/// <remarks>
/// <para>Any node accepts any call and forwards it to the leader of the key's shard. Calls made before the node serves wait for it.
/// Each call has <see cref="ShardForgeConfig.OperationTimeout"/> to complete; then it fails with an error that says whether something was
/// written.</para>
/// <para>Dispose it to stop the node gracefully. The node first transfers the leadership of its shards, so the other nodes continue without
/// a pause.</para>
/// </remarks>
/// <example>
/// <code>
/// await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "data" });
/// await db.PutAsync("user/1", "Ada");
/// string? name = await db.GetStringAsync("user/1");
/// </code>
/// </example>
public sealed partial class ShardForgeCluster : ITransactionalStore, IAsyncDisposable, IDisposable
{
    private readonly SharedDirectory? _shared;

    // These are replaced once if the process takes over a shared directory. Their earlier values go on working.
    private NodeRuntime _node;
    private StoreClient _client;
    private CallMeter _calls;

    private ShardForgeCluster(NodeRuntime node, NodeEnvironment environment, SharedDirectory? shared)
    {
        _shared = shared;
        _node = node;
        _client = node.Client.ForApplication;
        Settings = new SettingsRegistry(node.Settings);
        _calls = node.Client.Context.Instruments.Calls;
        _ambient = node.Sql.Ambient = new AmbientState(node.Sql, node.Config.Enlist != false);
        Listeners = new NodeListeners(node.Config, node.Sql, token => _node.WaitUntilStartedAsync(token), environment);
        node.Services.NodeId = node.Config.NodeId;
    }

    /// <summary>The id of this node.</summary>
    public string NodeId => _node.Config.NodeId;

    /// <summary>
    /// Whether this is a client node, which has the whole API and holds no data. Its <see cref="NodeId"/> ends in a random suffix. With
    /// <see cref="ShardForgeConfig.ShareDirectory"/>, both change when the process takes the directory over.
    /// </summary>
    public bool IsClientNode => _node.Config.Role.IsClient;

    /// <summary>
    /// The address on which this node listens for other nodes, with the actual port if port 0 was configured, or null if it does not
    /// listen.
    /// </summary>
    public EndPoint? ListenEndPoint => _node.ListenEndPoint;

    /// <summary>
    /// The administration API for the cluster's nodes, shards and leaders. Other processes reach the same API through
    /// <see cref="AdminConnection"/> or the <c>shardforge</c> command.
    /// </summary>
    public IClusterAdmin Admin => _node.Admin;

    /// <summary>The cluster-wide settings that can be changed at run time.</summary>
    public SettingsRegistry Settings { get; }

    internal NodeRuntime Node => _node;

    private AuditLog Audit => _node.Client.Context.Audit;

    /// <summary>
    /// Opens the data directory and starts the node. Blocks the caller until that is done, but does not wait for other nodes.
    /// </summary>
    /// <param name="config">The settings. All of them are checked before anything is changed.</param>
    /// <exception cref="ConfigurationException">A setting, an address or the data directory cannot be used. The message names the setting.
    /// Nothing on disk was changed.</exception>
    /// <exception cref="CorruptionException">A file in the data directory is corrupt. The message names the file and the
    /// offset.</exception>
    public static ShardForgeCluster Open(ShardForgeConfig config) => Open(config, NodeEnvironment.Default);

    internal static ShardForgeCluster Open(ShardForgeConfig config, NodeEnvironment environment)
    {
        ArgumentNullException.ThrowIfNull(config);
        return Blocking.Run(() => OpenWithoutWaitAsync(config, environment, CancellationToken.None));
    }

    internal static async Task<ShardForgeCluster> OpenWithoutWaitAsync(
        ShardForgeConfig config, NodeEnvironment environment, CancellationToken cancellationToken)
    {
        SettingWarnings.Log(config);
        if (config.ShareDirectory)
        {
            // The process's role may depend on what the directory says.
            config.Validate();
            environment = await NodeEncryption.UnlockAsync(config, environment, cancellationToken).ConfigureAwait(false);
        }

        SharedDirectory? shared = SharedDirectory.For(config, environment);
        Task<NodeRuntime> opening = shared?.OpenAsync(cancellationToken) ?? NodeRuntime.OpenAsync(config, environment, cancellationToken);
        ShardForgeCluster cluster = new(await opening.ConfigureAwait(false), environment, shared);
        try
        {
            // A fixed port belongs to the owner of a shared directory.
            if (shared is null || !cluster.IsClientNode || config.Postgres?.EndPoint.Port == 0)
                cluster.Listeners.Start();
            shared?.StartTakeover(cluster.SwitchTo);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Opens the data directory, starts the node, and waits until the whole cluster can be used.</summary>
    /// <param name="config">The settings. All of them are checked before anything is changed.</param>
    /// <param name="cancellationToken">Cancels the wait and closes the node.</param>
    /// <exception cref="ConfigurationException">A setting, an address or the data directory cannot be used, or the other nodes belong to
    /// another cluster.</exception>
    /// <exception cref="CorruptionException">A file in the data directory is corrupt. The message names the file and the
    /// offset.</exception>
    public static Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config, CancellationToken cancellationToken = default) =>
        OpenAsync(config, NodeEnvironment.Default, cancellationToken);

    internal static async Task<ShardForgeCluster> OpenAsync(
        ShardForgeConfig config, NodeEnvironment environment, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(config);
        cancellationToken.ThrowIfCancellationRequested();
        ShardForgeCluster cluster = await OpenWithoutWaitAsync(config, environment, cancellationToken).ConfigureAwait(false);
        try
        {
            await cluster.WaitUntilReadyAsync(cancellationToken).ConfigureAwait(false);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Waits until this node serves: it reaches the timestamp oracle, the catalog and the other shards' leaders.</summary>
    /// <remarks>
    /// A shard that has lost its majority delays this by one <see cref="ShardForgeConfig.OperationTimeout"/>, unless it has the catalog.
    /// The node's own replicas may still be catching up then. Before you stop another node, wait until
    /// <see cref="ClusterStatus.IsReady"/> of <see cref="GetStatus"/> is true, or the readiness check passes.
    /// </remarks>
    /// <param name="cancellationToken">Cancels the wait, which has no timeout of its own, since other nodes may start at any time.</param>
    /// <exception cref="ConfigurationException">The members, or the nodes at <see cref="ShardForgeConfig.Join"/>, belong to another
    /// cluster, or do not accept this node.</exception>
    /// <exception cref="ShardForgeException">A shard has no leader that can be reached, and its replica on this node has stopped
    /// permanently. The message says why it stopped.</exception>
    public Task WaitUntilReadyAsync(CancellationToken cancellationToken = default) => _node.WaitUntilReadyAsync(cancellationToken);

    /// <summary>Returns the nodes, shards, replicas, leaders and problems of the cluster, as this node knows them now.</summary>
    public ClusterStatus GetStatus()
    {
        _node.ThrowIfDisposed();
        return _database?.Services.AddTo(_node.GetStatus(), static _ => false) ?? _node.GetStatus();
    }

    /// <summary>
    /// Makes a gateway's address and problems part of this node's status, which every other node learns within about two seconds.
    /// </summary>
    /// <param name="gateway">The gateway, which runs in this process.</param>
    /// <returns>An object whose disposal removes the gateway from the status.</returns>
    public IDisposable RegisterGateway(IGateway gateway)
    {
        ArgumentNullException.ThrowIfNull(gateway);
        return _node.Gateways.Register(gateway);
    }

    /// <inheritdoc/>
    public ValueTask<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default) =>
        AmbientReads(options) is { } enlisted ? enlisted.GetAsync(key, options, cancellationToken)
        : _calls.IsTraced
            ? _calls.Begin(DatabaseCall.Get).End(GetInTaskAsync(key, options, cancellationToken))
            : _calls.EndGet(_calls.BeginGet(), _client.GetAsync(key, options, cancellationToken));

    // A get that completes synchronously also throws synchronously. A traced call needs the exception in its task, hence this async
    // wrapper.
    private async ValueTask<byte[]?> GetInTaskAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken) =>
        await _client.GetAsync(key, options, cancellationToken).ConfigureAwait(false);

    /// <summary>Reads many keys from one consistent snapshot, across shards.</summary>
    /// <param name="keys">Each at most <see cref="Limits.KeyBytesMax"/> bytes. The same key may come more than once. Leave them unchanged
    /// until the task ends.</param>
    /// <param name="options">The read options, or null to read the latest state, which includes every write acknowledged before the
    /// call.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <returns>The values in the order of the keys; null if a key is absent. The arrays belong to the caller.</returns>
    /// <exception cref="LimitExceededException">A key is too long. Nothing was read.</exception>
    /// <exception cref="ShardUnavailableException">A shard, or the timestamp oracle, had no leader in time. Transient: retry.</exception>
    /// <exception cref="HistoryGoneException"><see cref="ReadOptions.At"/> is before the history that is kept.</exception>
    /// <remarks>
    /// The shards are queried in parallel, each once if its values fit into a page (<see cref="Limits.ScanPageBytesMax"/>). The whole
    /// result is held in memory. Unlike a single-key read, this call needs a timestamp from the oracle, which may cost a round trip to
    /// another node.
    /// </remarks>
    public ValueTask<byte[]?[]> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, ReadOptions? options = null, CancellationToken cancellationToken = default) =>
        AmbientReads(options)?.GetManyAsync(keys, cancellationToken)
        ?? _calls.Begin(DatabaseCall.GetMany).End(_client.GetManyAsync(keys, options, cancellationToken));

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default) =>
        AmbientReads(options)?.ScanAsync(range, options, cancellationToken)
        ?? _calls.Measure(DatabaseCall.Scan, _client.ScanAsync(range, options, cancellationToken));

    /// <summary>Scans a range as <see cref="ScanAsync"/> does, and also tells when each value expires.</summary>
    /// <param name="range">The range of keys.</param>
    /// <param name="options">The scan options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the scan.</param>
    /// <returns>The entries in key order. They belong to the caller.</returns>
    public IAsyncEnumerable<ScanEntry> ScanEntriesAsync(
        KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default) =>
        AmbientReads(options) is not null ? throw new NotSupportedException("A transaction cannot read expiry times. Use ScanAsync.")
        : _calls.Measure(DatabaseCall.Scan, _client.ScanEntriesAsync(range, options, cancellationToken));

    /// <inheritdoc/>
    public ValueTask PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options = null,
        CancellationToken cancellationToken = default) =>
        AmbientWrites()?.PutAsync(key, value, options, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Put).End(_client.PutAsync(key, value, options, cancellationToken));

    /// <inheritdoc/>
    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, WriteOptions? options = null, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.DeleteAsync(key, options, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Delete).End(_client.DeleteAsync(key, options, cancellationToken));

    /// <summary>Writes a batch atomically, across shards: either all of its operations take effect or none.</summary>
    /// <param name="batch">The operations, which are copied. If a key occurs twice, the last operation wins. An empty batch does
    /// nothing.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <exception cref="OutcomeUnknownException">The connection or the leader was lost on the way: the write may or may not have
    /// happened.</exception>
    /// <exception cref="LimitExceededException">A key, a value or the whole batch is too large. Nothing was written.</exception>
    /// <exception cref="ShardUnavailableException">A shard had no leader in time, or other transactions kept the keys locked until the
    /// timeout. Nothing was written. Transient: retry.</exception>
    public ValueTask WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.WriteAsync(batch, cancellationToken)
        ?? _calls.Begin(DatabaseCall.WriteBatch).End(_client.WriteAsync(batch, cancellationToken));

    /// <summary>Atomically writes a value if the key holds the expected one (compare-and-swap, CAS).</summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes. Leave it unchanged until the task ends.</param>
    /// <param name="expected">The value that the key must hold, or null if the key must be absent.</param>
    /// <param name="value">The new value, or null to delete the key.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <returns>True if the value was written; false if the key held something else and was left unchanged.</returns>
    /// <exception cref="OutcomeUnknownException">The write may or may not have happened. Read the key before you try again.</exception>
    public ValueTask<bool> CompareAndSetAsync(
        ReadOnlyMemory<byte> key, byte[]? expected, byte[]? value, CancellationToken cancellationToken = default) =>
        CompareAndSetAsync(key, expected, value, options: null, cancellationToken);

    /// <summary>
    /// Atomically writes a value if the key holds the expected one (compare-and-swap, CAS), optionally with an expiry (TTL).
    /// </summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes. Leave it unchanged until the task ends.</param>
    /// <param name="expected">The value that the key must hold, or null if the key must be absent. An expired value counts as
    /// absent.</param>
    /// <param name="value">The new value, or null to delete the key.</param>
    /// <param name="options">The write options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <returns>True if the value was written; false if the key held something else and was left unchanged.</returns>
    /// <exception cref="OutcomeUnknownException">The write may or may not have happened. Read the key before you try again.</exception>
    /// <remarks>
    /// To take a lease or a distributed lock, call this with <c>expected: null</c> and a <see cref="WriteOptions.TimeToLive"/>.
    /// </remarks>
    public ValueTask<bool> CompareAndSetAsync(
        ReadOnlyMemory<byte> key, byte[]? expected, byte[]? value, WriteOptions? options, CancellationToken cancellationToken) =>
        AmbientWrites()?.CompareAndSetAsync(key, expected, value, options, cancellationToken)
        ?? _calls.Begin(DatabaseCall.CompareAndSet).End(_client.CompareAndSetAsync(key, expected, value, options, cancellationToken));

    /// <summary>Atomically increments a counter. Concurrent calls for the same key queue up; they never fail with a conflict.</summary>
    /// <param name="key">A key that holds 8 bytes, a signed little-endian number, or is absent, which counts as 0.</param>
    /// <param name="amount">The amount to add, which may be negative. The sum wraps around on overflow.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <returns>The sum.</returns>
    /// <exception cref="ShardForgeException">The key's value is not 8 bytes long. Nothing was written.</exception>
    /// <exception cref="OutcomeUnknownException">The write may or may not have happened.</exception>
    public ValueTask<long> AddAsync(ReadOnlyMemory<byte> key, long amount, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.ChangeNumberAsync(key, ValueChange.Add, amount, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Change).End(_client.ChangeNumberAsync(key, ValueChange.Add, amount, cancellationToken));

    /// <summary>
    /// Writes a number if it is smaller than the one that the key holds, or if the key is absent. Errors are those of
    /// <see cref="AddAsync"/>.
    /// </summary>
    /// <param name="key">A key that holds 8 bytes, a signed little-endian number, or is absent.</param>
    /// <param name="number">The number.</param>
    /// <param name="cancellationToken">As for <see cref="AddAsync"/>.</param>
    /// <returns>The number that the key holds now: the smaller of the two.</returns>
    public ValueTask<long> MinAsync(ReadOnlyMemory<byte> key, long number, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.ChangeNumberAsync(key, ValueChange.Min, number, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Change).End(_client.ChangeNumberAsync(key, ValueChange.Min, number, cancellationToken));

    /// <summary>
    /// Writes a number if it is larger than the one that the key holds, or if the key is absent. Errors are those of
    /// <see cref="AddAsync"/>.
    /// </summary>
    /// <param name="key">A key that holds 8 bytes, a signed little-endian number, or is absent.</param>
    /// <param name="number">The number.</param>
    /// <param name="cancellationToken">As for <see cref="AddAsync"/>.</param>
    /// <returns>The number that the key holds now: the larger of the two.</returns>
    public ValueTask<long> MaxAsync(ReadOnlyMemory<byte> key, long number, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.ChangeNumberAsync(key, ValueChange.Max, number, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Change).End(_client.ChangeNumberAsync(key, ValueChange.Max, number, cancellationToken));

    /// <summary>
    /// Appends bytes to a value in one atomic step. Calls for the same key wait for each other; they never fail with a conflict.
    /// </summary>
    /// <param name="key">The key. If it is absent, the bytes become its value.</param>
    /// <param name="suffix">The bytes.</param>
    /// <param name="cancellationToken">As for <see cref="AddAsync"/>.</param>
    /// <returns>The length of the whole value now.</returns>
    /// <exception cref="LimitExceededException">
    /// The value would be longer than <see cref="Limits.ValueBytesMax"/>. Nothing was written.</exception>
    public ValueTask<int> AppendAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> suffix,
        CancellationToken cancellationToken = default) =>
        AmbientWrites()?.AppendAsync(key, suffix, cancellationToken)
        ?? _calls.Begin(DatabaseCall.Change).End(_client.AppendAsync(key, suffix, cancellationToken));

    /// <summary>
    /// Deletes every key of a range, across shards. The range may be of any size, but a large one is not deleted atomically.
    /// </summary>
    /// <param name="range">The range of keys. Leave the bytes of its bounds unchanged until the task ends.</param>
    /// <param name="cancellationToken">Cancels the call after the batches in progress. Keys deleted so far stay deleted.</param>
    /// <returns>The number of keys deleted.</returns>
    /// <exception cref="LimitExceededException">A bound of the range is too long. Nothing was deleted.</exception>
    /// <exception cref="ShardUnavailableException">A shard had no leader in time. Some keys may be deleted. Transient: call it
    /// again.</exception>
    /// <exception cref="OutcomeUnknownException">A batch may or may not have been deleted. Call it again.</exception>
    /// <remarks>
    /// <para>Up to 10,000 keys totalling up to 1 MiB are deleted in one atomic step: a reader sees all of them or none. More keys are
    /// deleted in batches of that size, several at a time and in no particular order. Each batch is atomic; the whole is not. After an
    /// error call it again.</para>
    /// <para>Every key that was written before the call is deleted. A key that somebody writes while the call runs may be deleted or stay.
    /// Where that matters, use <see cref="ShardForgeTransaction.DeleteRangeAsync"/> in a serializable transaction.</para>
    /// <para>Other calls are not blocked. Historical reads still see the keys, so their disk space is reclaimed only after
    /// <see cref="ShardForgeConfig.HistoryWindow"/> has passed.</para>
    /// </remarks>
    public ValueTask<long> DeleteRangeAsync(KeyRange range, CancellationToken cancellationToken = default) =>
        AmbientWrites()?.DeleteRangeAsync(range, cancellationToken)
        ?? _calls.Begin(DatabaseCall.DeleteRange).End(_client.DeleteRangeAsync(range, cancellationToken));

    /// <summary>Begins a transaction on a snapshot of the current state. Commit it, or dispose it to roll it back.</summary>
    /// <param name="options">The isolation level, the timeout and an optional past time to read at, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the wait for the start.</param>
    /// <exception cref="ArgumentOutOfRangeException">An option is out of range, or names a time in the future.</exception>
    /// <remarks>Prefer <see cref="RunInTransactionAsync"/>, which also retries after a conflict.</remarks>
    public async ValueTask<ShardForgeTransaction> BeginTransactionAsync(
        TransactionOptions? options = null, CancellationToken cancellationToken = default)
    {
        StoreClient client = _client;
        LeaderTerm? term = TermOfTransaction(options);
        ClientTransaction transaction = await client.BeginTransactionAsync(options, cancellationToken).ConfigureAwait(false);
        return term?.Fence(transaction) ?? new(transaction, client.Context);
    }

    /// <summary>
    /// Runs your code in a transaction and commits it. After a conflict or another transient error, the code is retried in a new
    /// transaction, for at most <see cref="TransactionOptions.MaxAttempts"/> attempts.
    /// </summary>
    /// <typeparam name="T">The type of your code's result.</typeparam>
    /// <param name="work">Your code. It receives the transaction and must not commit it. It may run more than once, and so may its side
    /// effects outside the transaction.</param>
    /// <param name="options">The isolation level, number of attempts and total timeout, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. If it is cancelled during the commit, the transaction may still commit.</param>
    /// <returns>What your code returned in the attempt that was committed.</returns>
    /// <exception cref="ArgumentOutOfRangeException">An option is out of its range.</exception>
    /// <exception cref="OutcomeUnknownException">The commit may or may not have happened. The code is never retried after this.</exception>
    /// <exception cref="TransactionTimeoutException"><see cref="TransactionOptions.Timeout"/> passed. Nothing was written.</exception>
    /// <exception cref="ShardForgeException">The error of the last attempt, when no more attempts are allowed.</exception>
    /// <example>
    /// <code>
    /// await db.RunInTransactionAsync(async (tx, token) =>
    /// {
    ///     string item = await tx.GetStringAsync("todo/1", token) ?? "";
    ///     await tx.DeleteAsync("todo/1", token);
    ///     await tx.PutAsync("done/1", item, token);
    /// });
    /// </code>
    /// </example>
    public Task<T> RunInTransactionAsync<T>(Func<ShardForgeTransaction, CancellationToken, Task<T>> work,
        TransactionOptions? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        StoreClient client = _client;
        Func<ClientTransaction, CancellationToken, Task<T>> attempt = TermOfTransaction(options)?.Fence(work)
            ?? ((transaction, token) => work(new ShardForgeTransaction(transaction, client.Context), token));
        return _calls.Begin(DatabaseCall.RunTransaction).End(client.RunInTransactionAsync(attempt, options, cancellationToken));
    }

    Task<T> ITransactionalStore.RunInTransactionAsync<T>(
        Func<IKeyValueStore, CancellationToken, Task<T>> work, TransactionOptions? options, CancellationToken cancellationToken) =>
        RunInTransactionAsync<T>(work, options, cancellationToken);

    /// <summary>
    /// Subscribes to the change feed (change data capture, CDC) of a range, across shards and in commit order. All changes of one
    /// transaction arrive in one element.
    /// </summary>
    /// <param name="range">The range of keys. Leave the bytes of its bounds unchanged as long as you watch.</param>
    /// <param name="from">Where to begin; the changes after it are delivered. <see cref="FeedPosition.Now"/>,
    /// <see cref="FeedPosition.Beginning"/> of the history that is kept, or the <see cref="ChangeSet.Position"/> of an element that you
    /// have processed. With the first two, the first element has no changes and tells the position at which the watch began.</param>
    /// <param name="options">How often a progress element (heartbeat) is sent while nothing changes, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the watch.</param>
    /// <returns>An endless sequence with ascending positions. To resume after a restart, pass the position of the last element that you
    /// processed: no change is lost or repeated.</returns>
    /// <exception cref="ArgumentOutOfRangeException">An option is out of its range, or the position is later than now by the cluster's
    /// clock.</exception>
    /// <exception cref="LimitExceededException">A bound of the range is too long.</exception>
    /// <exception cref="HistoryGoneException">Thrown during enumeration if changes after the position are older than the history window (10
    /// minutes by default). Scan the range, and watch from the scan's timestamp.</exception>
    /// <exception cref="ShardUnavailableException">Thrown while you enumerate: a shard was out of reach for
    /// <see cref="ShardForgeConfig.OperationTimeout"/>. Transient: watch again from the position of the last element.</exception>
    /// <remarks>
    /// A slow consumer does not block writers: one page per shard is prefetched, and the rest is read from disk on demand. Dispose the
    /// enumerator to end the watch. The elements belong to the consumer. There may be any number of watches; use each enumerator from one
    /// thread at a time.
    /// </remarks>
    /// <example>
    /// <code>
    /// await foreach (ChangeSet set in db.WatchAsync("order/", FeedPosition.Now))
    ///     Console.WriteLine(set.Changes.Count);
    /// </code>
    /// </example>
    public IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, WatchOptions? options = null, CancellationToken cancellationToken = default) =>
        _client.WatchAsync(range, from, options, cancellationToken);

    /// <summary>
    /// Gets the current position of the change feed. Every write acknowledged before the call is at or before this position.
    /// </summary>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <exception cref="ShardUnavailableException">The timestamp oracle was not reached in time. Transient: retry.</exception>
    public async ValueTask<FeedPosition> GetFeedPositionAsync(CancellationToken cancellationToken = default) =>
        new(await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));

    /// <summary>
    /// Splits a shard into two of about the same size: the upper half of its hash slots becomes a new shard on the same nodes. Completes
    /// when both parts can be read and written.
    /// </summary>
    /// <param name="shardId">The shard, as <see cref="GetStatus"/> names it.</param>
    /// <param name="cancellationToken">Cancels the wait. A split that has begun by then still completes.</param>
    /// <returns>The id of the new shard.</returns>
    /// <exception cref="ArgumentException">There is no such shard. Nothing was changed.</exception>
    /// <exception cref="InvalidOperationException">All keys of the shard share one hash slot, so it cannot be split. Nothing was
    /// changed.</exception>
    /// <exception cref="ShardForgeException">The shard is being split already. Nothing more was changed. Transient: retry
    /// later.</exception>
    /// <exception cref="LimitExceededException">The cluster has as many shards as it may have. Nothing was changed.</exception>
    /// <exception cref="ShardUnavailableException">The shard, or the group of nodes that keeps the cluster's metadata, had no leader in
    /// time. The message says whether the split has begun; if so, it is completed without another call.</exception>
    /// <remarks>
    /// The database stays online. Calls for keys that move wait until the new shard has its leader; open scans and transactions continue
    /// across both halves. How long it takes depends on the storage engine: the default one links the files instead of copying them. See
    /// <c>docs/scaling.md</c>.
    /// </remarks>
    public Task<int> SplitShardAsync(int shardId, CancellationToken cancellationToken = default) =>
        Audit.RunAsync(new() { Command = AdminCommand.SplitShard, Shard = shardId },
            () => _node.SplitShardAsync(shardId, firstSlot: null, cancellationToken));

    /// <summary>
    /// Splits a shard at a hash slot of your choice. Otherwise the same as <see cref="SplitShardAsync(int, CancellationToken)"/>.
    /// </summary>
    /// <param name="shardId">The shard, as <see cref="GetStatus"/> names it.</param>
    /// <param name="firstSlot">The first slot of the new shard: above the first slot of the shard, and at most its last one.</param>
    /// <param name="cancellationToken">Cancels the wait. A split that has begun by then still completes.</param>
    /// <returns>The id of the new shard.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The shard cannot be split there. Nothing was changed.</exception>
    public Task<int> SplitShardAsync(int shardId, int firstSlot, CancellationToken cancellationToken = default) =>
        Audit.RunAsync(new() { Command = AdminCommand.SplitShard, Shard = shardId },
            () => _node.SplitShardAsync(shardId, firstSlot, cancellationToken));

    /// <summary>
    /// Splits the shard to which a key belongs. Otherwise the same as <see cref="SplitShardAsync(int, CancellationToken)"/>.
    /// </summary>
    /// <param name="key">Any key. It need not exist.</param>
    /// <param name="cancellationToken">Cancels the wait. A split that has begun by then still completes.</param>
    /// <returns>The id of the new shard.</returns>
    public Task<int> SplitShardAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        Audit.RunAsync(new() { Command = AdminCommand.SplitShard }, () => _node.SplitShardAsync(key, cancellationToken));

    /// <summary>Removes (decommissions) a node from the cluster, after its data has been copied to other nodes.</summary>
    /// <param name="nodeId">The node: this one, another one, or one that is down and will not come back. Nothing happens if it was removed
    /// before.</param>
    /// <param name="cancellationToken">Cancels the wait, not the removal. The wait has no other limit: how long the removal takes depends
    /// on the amount of data.</param>
    /// <exception cref="ArgumentException">There is no such node.</exception>
    /// <exception cref="InvalidOperationException">The node is the only one left.</exception>
    /// <exception cref="MajorityAtRiskException">The node is up, but others are down, and without it some shard would not have a majority
    /// of its replicas any more. Nothing was changed.</exception>
    /// <remarks>
    /// <para>If fewer nodes remain than the replication factor, the shards have fewer replicas from then on.</para>
    /// <para>The removed node is notified: its status reports the removal as a problem, and <see cref="WaitUntilReadyAsync"/> fails there
    /// with <see cref="ConfigurationException"/>. A new node with an empty data directory may use the id again.</para>
    /// </remarks>
    public Task RemoveNodeAsync(string nodeId, CancellationToken cancellationToken = default) =>
        Audit.RunAsync(new() { Command = AdminCommand.RemoveNode, Node = nodeId }, () => _node.RemoveNodeAsync(nodeId, cancellationToken));

    /// <summary>Stops the node, and blocks until it has stopped. Safe to call twice.</summary>
    public void Dispose() => Blocking.Run(async () =>
    {
        await StopAsync().ConfigureAwait(false);
        return true;
    });

    /// <summary>Stops the node. Safe to call twice.</summary>
    public async ValueTask DisposeAsync() => await StopAsync().ConfigureAwait(false);
}
