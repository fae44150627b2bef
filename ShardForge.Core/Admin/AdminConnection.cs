using System.Collections.Concurrent;
using System.Net;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization.Metadata;
using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>A client that administers a cluster from a process that is not one of its nodes. Thread-safe.</summary>
/// <remarks>
/// Concurrent calls use separate, pooled connections. A call that loses its connection is not retried: you can repeat a read, but a change
/// may already have taken effect.
/// </remarks>
public sealed class AdminConnection : IClusterAdmin, IAsyncDisposable
{
    private static readonly TimeSpan s_keptFor = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan s_connectLimit = TimeSpan.FromSeconds(5);

    private readonly Func<CancellationToken, Task<AdminStream>> _connect;
    private readonly ConcurrentStack<AdminStream> _idle = new();
    private volatile bool _isDisposed;

    private AdminConnection(Func<CancellationToken, Task<AdminStream>> connect) => _connect = connect;

    /// <summary>Connects to the node that runs on a data directory of this machine, as the same user.</summary>
    /// <param name="dataDirectory">The node's <see cref="P:ShardForge.ShardForgeConfig.DataDirectory"/>, by any path that resolves to
    /// it.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The connection, or null if no node answers because it is stopped, belongs to another user, or runs without
    /// <see cref="P:ShardForge.ShardForgeConfig.LocalAdministration"/>.</returns>
    public static async Task<AdminConnection?> TryOpenAsync(string dataDirectory, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(dataDirectory);
        foreach (string address in PipeAddress.Candidates(dataDirectory))
        {
            if (await TryConnectAsync(address, cancellationToken).ConfigureAwait(false) is not { } first)
                continue;
            AdminConnection connection = new(async token =>
                await TryConnectAsync(address, token).ConfigureAwait(false)
                    ?? throw new ShardUnavailableException($"The node of {dataDirectory} does not answer any more. Nothing was done."));
            connection._idle.Push(first);
            return connection;
        }

        return null;
    }

    /// <summary>Connects to a node through its peer port, over TLS.</summary>
    /// <param name="node">Any node of the cluster.</param>
    /// <param name="tls">The administrator's certificate, which must be listed in the node's
    /// <see cref="PeerTlsOptions.AdminCertificates"/>, and the certificates that the client trusts.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ConfigurationException">The certificates cannot be used.</exception>
    /// <exception cref="ShardForgeException">The node does not answer, or does not authenticate this administrator; the message says
    /// why.</exception>
    public static async Task<AdminConnection> OpenAsync(EndPoint node, PeerTlsOptions tls, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(node);
        ArgumentNullException.ThrowIfNull(tls);
        PeerTlsOptions options = tls.WithFilesAsFunctions();
        options.Validate();
        AdminConnection connection = new(token => AdminDialer.DialAsync(node, options, token));
        connection._idle.Push(await connection._connect(cancellationToken).ConfigureAwait(false));
        return connection;
    }

    /// <inheritdoc/>
    public Task<ClusterOverview> GetStatusAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Status }, AdminJson.Default.ClusterOverview, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<BackgroundTaskStatus>> GetTasksAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Tasks }, AdminJson.Default.IReadOnlyListBackgroundTaskStatus, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelTaskAsync(string nodeId, long id, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.CancelTask, Node = nodeId, TaskId = id, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<LockOverview>> GetLocksAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Locks }, AdminJson.Default.IReadOnlyListLockOverview, cancellationToken);

    /// <inheritdoc/>
    public async Task<IReadOnlyList<TransactionOverview>> GetTransactionsAsync(CancellationToken cancellationToken = default) =>
        TransactionOverview.Of(await GetLocksAsync(cancellationToken).ConfigureAwait(false));

    /// <inheritdoc/>
    public Task<IReadOnlyList<NodeMetrics>> GetMetricsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Metrics }, AdminJson.Default.IReadOnlyListNodeMetrics, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<ShardPing>> PingAsync(bool commits = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Ping, Commits = commits }, AdminJson.Default.IReadOnlyListShardPing, cancellationToken);

    /// <inheritdoc/>
    public async Task<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Get,
            Key = key.ToArray(),
            At = options?.At,
            AtTimestamp = options?.AtTimestamp?.Value,
            MaxStaleness = options?.MaxStaleness,
        };
        return (await AskAsync(request, AdminJson.Default.AdminValue, cancellationToken).ConfigureAwait(false)).Value;
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<ScanEntry> ScanAsync(
        KeyRange range, ScanOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Scan,
            Start = range.Start.ToArray(),
            End = range.HasEnd ? range.End.ToArray() : null,
            Reverse = options?.Reverse ?? false,
            Limit = options?.Limit,
            At = options?.At,
            AtTimestamp = options?.AtTimestamp?.Value,
            MaxStaleness = options?.MaxStaleness,
        };
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        bool isComplete = false;
        try
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            while (!isComplete)
            {
                AdminFrame frame = await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false);
                isComplete = frame.Kind == AdminFrameKind.Answer;
                foreach (AdminEntry entry in frame.Read(AdminJson.Default.IReadOnlyListAdminEntry))
                    yield return new ScanEntry(entry.Key, entry.Value) { ExpiresAt = entry.ExpiresAt };
            }
        }
        finally
        {
            // An abandoned scan closes its connection; otherwise its remaining frames would be read as the reply to the next request.
            await ReturnAsync(stream, isComplete).ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public Task<KeyLocation> LocateAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Locate, Key = key.ToArray() }, AdminJson.Default.KeyLocation, cancellationToken);

    /// <inheritdoc/>
    public async IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Watch,
            Start = range.Start.ToArray(),
            End = range.HasEnd ? range.End.ToArray() : null,
            AtTimestamp = from.Timestamp.Value,
        };

        // A watch never ends, so its connection is never returned to the pool.
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        await using (stream.ConfigureAwait(false))
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            while (await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false) is { Kind: AdminFrameKind.Part } frame)
            {
                AdminChanges part = frame.Read(AdminJson.Default.AdminChanges);
                yield return new ChangeSet(new FeedPosition(new Timestamp(part.Position)),
                    [.. part.Changes.Select(static change => new KeyChange(change.Key, change.Value) { ExpiresAt = change.ExpiresAt })]);
            }
        }
    }

    /// <inheritdoc/>
    public Task<ConsistencyReport> CheckAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Check }, AdminJson.Default.ConsistencyReport, cancellationToken);

    /// <inheritdoc/>
    public Task<BackupOverview> GetBackupsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Backups }, AdminJson.Default.BackupOverview, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> BackupNowAsync(bool full = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.BackupNow, Full = full, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken);

    /// <inheritdoc/>
    public async Task<AdminAction> FinishUpgradeAsync(bool dryRun = false, CancellationToken cancellationToken = default)
    {
        // Nodes before 0.4 do not know the command. They report no version, or 0.2.0. A later one knows only its own level, so beside a
        // newer node it would call the upgrade finished.
        ClusterOverview status = await GetStatusAsync(cancellationToken).ConfigureAwait(false);
        if (status.Nodes.FirstOrDefault(node => node.Id == status.Node) is { } asked
            && (asked.Version is null or "0.2.0" || status.Nodes.Any(node => UpgradeFinish.IsOlder(asked.Version, node.Version))))
            return UpgradeFinish.Refuse($"{status.Node} runs an older version", dryRun);
        return await AskAsync(new() { Command = AdminCommand.FinishUpgrade, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken).ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public Task<AdminAction> CompactAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Compact }, AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> StartPurgeAsync(long? bytesPerSecond = null, CancellationToken cancellationToken = default) => AskAsync(
        new() { Command = AdminCommand.StartPurge, BytesPerSecond = bytesPerSecond }, AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task<PurgeStatus> GetPurgeAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.PurgeStatus }, AdminJson.Default.PurgeStatus, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelPurgeAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.CancelPurge }, AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(batch);
        AdminWrite[] writes = [.. batch.Operations.Select(static write => new AdminWrite(write.Key, write.Value, write.LifeMilliseconds))];
        return AskAsync(new() { Command = AdminCommand.Write, Writes = writes }, AdminJson.Default.AdminValue, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<AdminAction> MoveLeaderAsync(
        int shardId, string nodeId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.MoveLeader, Shard = shardId, Node = nodeId, DryRun = dryRun },
            AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> SplitShardAsync(int shardId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.SplitShard, Shard = shardId, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> RemoveNodeAsync(string nodeId, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.RemoveNode, Node = nodeId, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> DrainNodeAsync(
        string nodeId, bool ends = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.DrainNode, Node = nodeId, Ends = ends, DryRun = dryRun }, AdminJson.Default.AdminAction,
            cancellationToken);

    /// <inheritdoc/>
    public Task<DataVerification> VerifyAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Verify }, AdminJson.Default.DataVerification, cancellationToken);

    /// <inheritdoc/>
    public Task<BackupInfo> BackupAsync(string folder, BackupOptions options, CancellationToken cancellationToken = default) =>
        BackUpAsync(new() { Command = AdminCommand.Backup, Folder = folder }, options, cancellationToken);

    /// <inheritdoc/>
    public async Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default)
    {
        StoreLender lender = await LendAsync(store, cancellationToken).ConfigureAwait(false);
        await using (lender.ConfigureAwait(false))
            return await BackUpAsync(new() { Command = AdminCommand.Backup, Store = lender.Id }, options, cancellationToken)
                .ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public Task<RestoreInfo> RestoreAsync(string folder, RestoreOptions options, CancellationToken cancellationToken = default) =>
        SendRestoreAsync(new() { Command = AdminCommand.Restore, Folder = folder }, options, cancellationToken);

    /// <inheritdoc/>
    public async Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default)
    {
        StoreLender lender = await LendAsync(store, cancellationToken).ConfigureAwait(false);
        await using (lender.ConfigureAwait(false))
            return await SendRestoreAsync(new() { Command = AdminCommand.Restore, Store = lender.Id }, options, cancellationToken)
                .ConfigureAwait(false);
    }

    private async Task<StoreLender> LendAsync(IObjectStore store, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(store);
        return await StoreLender.StartAsync(store, await RentAsync(cancellationToken).ConfigureAwait(false), cancellationToken)
            .ConfigureAwait(false);
    }

    private async Task<BackupInfo> BackUpAsync(AdminRequest request, BackupOptions options, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(options);
        if (options.Range != KeyRange.All)
            throw new ArgumentException(
                "A backup of a range can be asked for in the node's process only. Nothing was done.", nameof(options));
        AdminBackup made = await AskAsync(request with
        {
            Chain = options.Chain,
            Full = options.Full,
            BytesPerSecond = options.BytesPerSecond,
            Unencrypted = options.Unencrypted,
            Passphrase = options.Encryption?.PassphraseToSend,
            TellsProgress = options.Progress is not null,
        }, AdminJson.Default.AdminBackup, options.Progress, cancellationToken).ConfigureAwait(false);
        return new BackupInfo(made.Chain, made.Name, made.IsFull, new Timestamp(made.Timestamp), made.Keys, made.Bytes)
        {
            IsEncrypted = options.Encryption is not null,
        };
    }

    private async Task<RestoreInfo> SendRestoreAsync(AdminRequest request, RestoreOptions options, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(options);
        AdminBackup done = await AskAsync(request with
        {
            Chain = options.Chain,
            At = options.At,
            AtTimestamp = options.AtTimestamp?.Value,
            Tables = options.Tables,
            AcceptDifferences = options.AcceptDifferences,
            Command = (options.Database ?? options.TargetDatabase) is null ? request.Command : AdminCommand.RestoreDatabase,
            Database = options.Database,
            TargetDatabase = options.TargetDatabase,
            Start = options.Range.Start.ToArray(),
            End = options.Range.HasEnd ? options.Range.End.ToArray() : null,
            Passphrase = options.Encryption?.PassphraseToSend,
            TellsProgress = options.Progress is not null,
        }, AdminJson.Default.AdminBackup, options.Progress, cancellationToken).ConfigureAwait(false);
        return new RestoreInfo(new Timestamp(done.Timestamp), done.Keys, done.Bytes)
        {
            Warnings = done.Warnings ?? [],
            TotalKeys = done.TotalKeys ?? done.Keys,
            TotalBytes = done.TotalBytes ?? done.Bytes,
        };
    }

    /// <inheritdoc/>
    public Task StartArchiveAsync(string folder, ArchiveOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        AdminRequest request = new()
        {
            Command = AdminCommand.StartArchive,
            Folder = folder,
            Chain = options.Chain,
            Unencrypted = options.Unencrypted,
            Passphrase = options.Encryption?.PassphraseToSend,
        };
        return AskAsync(request, AdminJson.Default.AdminValue, cancellationToken);
    }

    /// <inheritdoc/>
    public async Task<ArchiveStatus> RunArchiveAsync(
        IObjectStore store, string storeName, ArchiveOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        AdminRequest request = new()
        {
            Command = AdminCommand.StartArchive,
            Name = storeName,
            Chain = options.Chain,
            Unencrypted = options.Unencrypted,
            Passphrase = options.Encryption?.PassphraseToSend,
        };
        StoreLender lender = await LendAsync(store, cancellationToken).ConfigureAwait(false);
        await using (lender.ConfigureAwait(false))
            return await AskAsync(request with { Store = lender.Id }, AdminJson.Default.ArchiveStatus, cancellationToken)
                .ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public Task<IReadOnlyList<ArchiveStatus>> GetArchivesAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Archives }, AdminJson.Default.IReadOnlyListArchiveStatus, cancellationToken);

    /// <inheritdoc/>
    public Task<ArchiveStatus> StopArchiveAsync(string chain, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.StopArchive, Chain = chain }, AdminJson.Default.ArchiveStatus, cancellationToken);

    /// <inheritdoc/>
    public Task DropHoldAsync(string name, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.DropHold, Name = name }, AdminJson.Default.AdminValue, cancellationToken);

    /// <inheritdoc/>
    public async Task<IAdminSqlSession> OpenSqlAsync(CancellationToken cancellationToken = default) =>
        new RemoteSqlSession(await RentAsync(cancellationToken).ConfigureAwait(false));

    /// <inheritdoc/>
    public async Task<IAdminSqlSession> OpenSqlInDatabaseAsync(string database, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(database);
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            await stream.SendAsync(new() { Command = AdminCommand.OpenDatabase, Database = database }, cancellationToken)
                .ConfigureAwait(false);
            await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false);
            return new RemoteSqlSession(stream);
        }
        catch
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <inheritdoc/>
    public Task<IReadOnlyList<TableOverview>> GetTablesInDatabaseAsync(string database, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.TablesInDatabase, Database = database }, AdminJson.Default.IReadOnlyListTableOverview,
            cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<DatabaseOverview>> GetDatabasesAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Databases }, AdminJson.Default.IReadOnlyListDatabaseOverview, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<TableOverview>> GetTablesAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Tables }, AdminJson.Default.IReadOnlyListTableOverview, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<StatementOverview>> GetStatementsAsync(int limit = 100, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Statements, Limit = limit }, AdminJson.Default.ClusterListingStatementOverview,
            cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> ResetStatementsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.ResetStatements }, AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<SlowStatement>> GetSlowStatementsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.SlowStatements }, AdminJson.Default.ClusterListingSlowStatement, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<SessionOverview>> GetSessionsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Sessions }, AdminJson.Default.ClusterListingSessionOverview, cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> CancelSessionAsync(
        int processId, bool terminates = false, bool dryRun = false, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.CancelSession, ProcessId = processId, Ends = terminates, DryRun = dryRun },
            AdminJson.Default.AdminAction, cancellationToken);

    /// <inheritdoc/>
    public Task<ClusterListing<ClusterEvent>> GetEventsAsync(int limit = 100, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Events, Limit = limit }, AdminJson.Default.ClusterListingClusterEvent, cancellationToken);

    /// <inheritdoc/>
    public Task RecordActionAsync(string text, string? by = null, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.RecordAction, Text = text, By = by }, AdminJson.Default.AdminValue, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.Settings }, AdminJson.Default.IReadOnlyListSettingValue, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(string? name = null, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.SettingHistory, Name = name }, AdminJson.Default.IReadOnlyListSettingChange,
            cancellationToken);

    /// <inheritdoc/>
    public Task<AdminAction> SetSettingAsync(
        string name, string? value, bool dryRun = false, string? by = null, CancellationToken cancellationToken = default) =>
        AskAsync(new() { Command = AdminCommand.SetSetting, Name = name, Text = value, DryRun = dryRun, By = by },
            AdminJson.Default.AdminAction, cancellationToken);

    /// <summary>Closes the idle connections; calls in progress continue. Safe to call twice.</summary>
    public async ValueTask DisposeAsync()
    {
        _isDisposed = true;
        while (_idle.TryPop(out AdminStream? stream))
            await stream.DisposeAsync().ConfigureAwait(false);
    }

    private static async Task<AdminStream?> TryConnectAsync(string address, CancellationToken cancellationToken) =>
        await LocalPipe.TryConnectAsync(address, TimeSpan.FromMilliseconds(500), cancellationToken).ConfigureAwait(false) is { } pipe
            ? new AdminStream(pipe, pipe, pipe) : null;

    private Task<T> AskAsync<T>(AdminRequest request, JsonTypeInfo<T> type, CancellationToken cancellationToken) =>
        AskAsync(request, type, progress: null, cancellationToken);

    private async Task<T> AskAsync<T>(
        AdminRequest request, JsonTypeInfo<T> type, IProgress<BackupProgress>? progress, CancellationToken cancellationToken)
    {
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        bool isComplete = false;
        try
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            AdminFrame answer;
            while ((answer = await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false)).Kind == AdminFrameKind.Part)
                progress?.Report(answer.Read(AdminJson.Default.BackupProgress));
            isComplete = true;
            return answer.Read(type);
        }
        finally
        {
            await ReturnAsync(stream, isComplete).ConfigureAwait(false);
        }
    }

    private async Task<AdminStream> RentAsync(CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        while (_idle.TryPop(out AdminStream? stream))
        {
            // The node closes a connection that has been idle for five minutes, so old ones are not reused.
            if (stream.IdleFor < s_keptFor)
                return stream;
            await stream.DisposeAsync().ConfigureAwait(false);
        }

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_connectLimit);
        try
        {
            return await _connect(limit.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw new ShardUnavailableException(
                $"The node did not answer within {s_connectLimit.TotalSeconds:0} s. Nothing was done.", error);
        }
    }

    private async ValueTask ReturnAsync(AdminStream stream, bool isComplete)
    {
        if (!isComplete || _isDisposed)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            return;
        }

        stream.NoteIdle();
        _idle.Push(stream);
        if (_isDisposed)
            await DisposeAsync().ConfigureAwait(false);
    }
}
