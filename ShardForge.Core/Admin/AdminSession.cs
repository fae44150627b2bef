using System.Diagnostics.CodeAnalysis;
using System.Text;
using ShardForge.Backup;
using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>The server side of one admin connection. It executes the client's requests one at a time.</summary>
/// <remarks>
/// A client that stays idle, stalls in the middle of a message or does not read its reply is disconnected after a timeout. The next message
/// is read while a request runs, so a disconnect is noticed and cancels the request.
/// </remarks>
[SuppressMessage("Reliability", "CA2025", Justification = "The read-ahead task ends when its token source is cancelled.")]
internal sealed class AdminSession(
    Stream input, Stream output, IClusterAdmin admin, LentStores stores, Action<AdminRequest> note, AuditLog audit)
{
    private const int PartBytes = 256 * 1024, PartEntriesMax = 2_000;

    private static readonly TimeSpan s_firstLimit = TimeSpan.FromSeconds(10), s_idleLimit = TimeSpan.FromMinutes(5),
        s_messageLimit = TimeSpan.FromSeconds(30), s_sqlIdleLimit = TimeSpan.FromHours(12);

    private IAdminSqlSession? _sql;
    private RemoteCopyIn? _copy;

    /// <summary>
    /// Completes when either side has closed the connection. An <see cref="IOException"/> or cancellation is a normal end.
    /// </summary>
    public async Task ServeAsync(CancellationToken stopping)
    {
        try
        {
            await ServeRequestsAsync(stopping).ConfigureAwait(false);
        }
        finally
        {
            if (_copy is not null)
                await _copy.DisposeAsync().ConfigureAwait(false);
            if (_sql is not null)
                await _sql.DisposeAsync().ConfigureAwait(false);
        }
    }

    private async Task ServeRequestsAsync(CancellationToken stopping)
    {
        using CancellationTokenSource patience = CancellationTokenSource.CreateLinkedTokenSource(stopping);
        patience.CancelAfter(s_firstLimit);
        Task<AdminFrame?> next = ReadAsync(patience);
        while (await next.ConfigureAwait(false) is { } request)
        {
            if (request.Kind == AdminFrameKind.Store)
            {
                await stores.ServeAsync(request.Read(AdminJson.Default.String), input, output, stopping).ConfigureAwait(false);
                return;
            }

            if (request.Kind != AdminFrameKind.Request)
            {
                await WriteAsync(Refuse(request), stopping).ConfigureAwait(false);
                return;
            }

            patience.CancelAfter(Timeout.InfiniteTimeSpan);
            next = ReadAsync(patience);
            using CancellationTokenSource gone = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            Task answering = AnswerAsync(request, gone.Token);
            if (await Task.WhenAny(answering, next).ConfigureAwait(false) == next && await next.ConfigureAwait(false) is null)
                await gone.CancelAsync().ConfigureAwait(false);
            try
            {
                await answering.ConfigureAwait(false);
            }
            finally
            {
                // If the reply could not be delivered, no further request is awaited.
                patience.CancelAfter(!answering.IsCompletedSuccessfully ? TimeSpan.Zero : _sql is null ? s_idleLimit : s_sqlIdleLimit);
            }
        }
    }

    private async Task<AdminFrame?> ReadAsync(CancellationTokenSource patience)
    {
        try
        {
            return await AdminFrame.ReadAsync(input, () => patience.CancelAfter(s_messageLimit), patience.Token).ConfigureAwait(false);
        }
        catch (InvalidDataException error)
        {
            return new AdminFrame(AdminFrameKind.None, Encoding.UTF8.GetBytes(error.Message));
        }
        catch (Exception error) when (
            error is IOException or OperationCanceledException or ObjectDisposedException or InvalidOperationException)
        {
            return null;
        }
    }

    private async Task AnswerAsync(AdminFrame request, CancellationToken cancellationToken)
    {
        AdminFrame answer;
        try
        {
            AdminRequest asked = request.Read(AdminJson.Default.AdminRequest);
            answer = await audit.RunAsync(asked, () => ExecuteAsync(asked, cancellationToken)).ConfigureAwait(false);
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested && error is not AnswerNotReadException)
        {
            answer = AdminFrame.Of(AdminFrameKind.Failure, AdminFailure.Of(error), AdminJson.Default.AdminFailure);
        }

        await WriteAsync(answer, cancellationToken).ConfigureAwait(false);
    }

    private async Task<AdminFrame> ExecuteAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        note(request);
        AdminJson json = AdminJson.Default;
        return request.Command switch
        {
            AdminCommand.Status => Answer(await admin.GetStatusAsync(cancellationToken).ConfigureAwait(false), json.ClusterOverview),
            AdminCommand.Tasks =>
                Answer(await admin.GetTasksAsync(cancellationToken).ConfigureAwait(false), json.IReadOnlyListBackgroundTaskStatus),
            AdminCommand.CancelTask => Answer(await admin.CancelTaskAsync(
                Needed(request.Node, "node"), request.TaskId ?? 0, request.DryRun, cancellationToken).ConfigureAwait(false),
                json.AdminAction),
            AdminCommand.Locks => Answer(await admin.GetLocksAsync(cancellationToken).ConfigureAwait(false),
                json.IReadOnlyListLockOverview),
            AdminCommand.Ping => Answer(await admin.PingAsync(request.Commits, cancellationToken).ConfigureAwait(false),
                json.IReadOnlyListShardPing),
            AdminCommand.Get =>
                Answer(new AdminValue(await admin.GetAsync(Needed(request.Key, "key"), ReadOptionsOf(request), cancellationToken)
                .ConfigureAwait(false)), json.AdminValue),
            AdminCommand.Scan => await ScanAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Write => await WriteBatchAsync(Needed(request.Writes, "writes"), cancellationToken).ConfigureAwait(false),
            AdminCommand.MoveLeader => Answer(await admin.MoveLeaderAsync(
                ShardOf(request), Needed(request.Node, "node"), request.DryRun, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.SplitShard => Answer(
                await admin.SplitShardAsync(ShardOf(request), request.DryRun, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.RemoveNode => Answer(await admin.RemoveNodeAsync(Needed(request.Node, "node"), request.DryRun, cancellationToken)
                .ConfigureAwait(false), json.AdminAction),
            AdminCommand.Verify => Answer(await admin.VerifyAsync(cancellationToken).ConfigureAwait(false), json.DataVerification),
            AdminCommand.Check => Answer(await admin.CheckAsync(cancellationToken).ConfigureAwait(false), json.ConsistencyReport),
            AdminCommand.Backups => Answer(await admin.GetBackupsAsync(cancellationToken).ConfigureAwait(false), json.BackupOverview),
            AdminCommand.BackupNow =>
                Answer(await admin.BackupNowAsync(request.Full, request.DryRun, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.Backup => Answer(await BackUpAsync(request, cancellationToken).ConfigureAwait(false), json.AdminBackup),
            AdminCommand.Restore or AdminCommand.RestoreDatabase =>
                Answer(await RestoreAsync(request, cancellationToken).ConfigureAwait(false), json.AdminBackup),
            AdminCommand.DropHold => await DropHoldAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Settings => Answer(await admin.GetSettingsAsync(cancellationToken).ConfigureAwait(false),
                json.IReadOnlyListSettingValue),
            AdminCommand.SettingHistory => Answer(
                await admin.GetSettingHistoryAsync(request.Name, cancellationToken).ConfigureAwait(false), json.IReadOnlyListSettingChange),
            AdminCommand.SetSetting => Answer(await admin.SetSettingAsync(Needed(request.Name, "name"), request.Text, request.DryRun,
                request.By, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.Locate => Answer(
                await admin.LocateAsync(Needed(request.Key, "key"), cancellationToken).ConfigureAwait(false), json.KeyLocation),
            AdminCommand.Watch => await WatchAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Compact => Answer(await admin.CompactAsync(cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.StartPurge =>
                Answer(await admin.StartPurgeAsync(request.BytesPerSecond, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.PurgeStatus => Answer(await admin.GetPurgeAsync(cancellationToken).ConfigureAwait(false), json.PurgeStatus),
            AdminCommand.CancelPurge => Answer(await admin.CancelPurgeAsync(cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.FinishUpgrade =>
                Answer(await admin.FinishUpgradeAsync(request.DryRun, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.StartArchive => await StartArchiveAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Archives => Answer(await admin.GetArchivesAsync(cancellationToken).ConfigureAwait(false),
                json.IReadOnlyListArchiveStatus),
            AdminCommand.StopArchive => Answer(
                await admin.StopArchiveAsync(Needed(request.Chain, "chain"), cancellationToken).ConfigureAwait(false), json.ArchiveStatus),
            AdminCommand.DrainNode => Answer(await admin.DrainNodeAsync(
                Needed(request.Node, "node"), request.Ends, request.DryRun, cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.Sql => await RunSqlAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Metrics =>
                Answer(await admin.GetMetricsAsync(cancellationToken).ConfigureAwait(false), json.IReadOnlyListNodeMetrics),
            AdminCommand.CopyFrom => await CopyFromAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.Statements => Answer(await admin.GetStatementsAsync(request.Limit ?? throw Missing("limit"), cancellationToken)
                .ConfigureAwait(false), json.ClusterListingStatementOverview),
            AdminCommand.ResetStatements =>
                Answer(await admin.ResetStatementsAsync(cancellationToken).ConfigureAwait(false), json.AdminAction),
            AdminCommand.SlowStatements =>
                Answer(await admin.GetSlowStatementsAsync(cancellationToken).ConfigureAwait(false), json.ClusterListingSlowStatement),
            AdminCommand.Sessions =>
                Answer(await admin.GetSessionsAsync(cancellationToken).ConfigureAwait(false), json.ClusterListingSessionOverview),
            AdminCommand.CancelSession => Answer(await admin.CancelSessionAsync(
                request.ProcessId ?? throw Missing("processId"), request.Ends, request.DryRun, cancellationToken).ConfigureAwait(false),
                json.AdminAction),
            AdminCommand.Events => Answer(await admin.GetEventsAsync(request.Limit ?? throw Missing("limit"), cancellationToken)
                .ConfigureAwait(false), json.ClusterListingClusterEvent),
            AdminCommand.RecordAction => await RecordActionAsync(request, cancellationToken).ConfigureAwait(false),
            AdminCommand.OpenDatabase =>
                await OpenDatabaseAsync(Needed(request.Database, "database"), cancellationToken).ConfigureAwait(false),
            AdminCommand.TablesInDatabase => Answer(
                await admin.GetTablesInDatabaseAsync(Needed(request.Database, "database"), cancellationToken).ConfigureAwait(false),
                json.IReadOnlyListTableOverview),
            AdminCommand.Databases =>
                Answer(await admin.GetDatabasesAsync(cancellationToken).ConfigureAwait(false), json.IReadOnlyListDatabaseOverview),
            AdminCommand.Tables =>
                Answer(await admin.GetTablesAsync(cancellationToken).ConfigureAwait(false), json.IReadOnlyListTableOverview),
            _ => throw new InvalidOperationException($"The command {request.Command} is not known to this node. Nothing was done."),
        };
    }

    // Progress elements are sent too, because writing them detects a client that has disconnected.
    private async Task<AdminFrame> WatchAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        FeedPosition from = new(new Timestamp(request.AtTimestamp ?? Timestamp.Max.Value));
        await foreach (ChangeSet set in admin.WatchAsync(RangeOf(request), from, cancellationToken).ConfigureAwait(false))
        {
            AdminChanges part = new(set.Position.Timestamp.Value,
                [.. set.Changes.Select(static change => new AdminChange(change.Key, change.Value, change.ExpiresAt))]);
            await WriteAsync(AdminFrame.Of(AdminFrameKind.Part, part, AdminJson.Default.AdminChanges), cancellationToken)
                .ConfigureAwait(false);
        }

        return Answer(new AdminValue(null), AdminJson.Default.AdminValue);
    }

    private async Task<AdminFrame> CopyFromAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        _sql ??= await admin.OpenSqlAsync(cancellationToken).ConfigureAwait(false);
        RemoteCopyIn copy = _copy ??= new RemoteCopyIn(_sql, Needed(request.Text, "text"));
        if (request.Data is { } data)
            return Answer(await copy.AddAsync(data, cancellationToken).ConfigureAwait(false), AdminJson.Default.Boolean);
        _copy = null;
        await using (copy.ConfigureAwait(false))
        {
            await copy.FinishAsync(
                part => WriteAsync(AdminFrame.Of(AdminFrameKind.Part, part, AdminJson.Default.SqlPart), cancellationToken),
                cancellationToken).ConfigureAwait(false);
        }

        return Answer(new SqlPart(), AdminJson.Default.SqlPart);
    }

    private async Task<AdminFrame> OpenDatabaseAsync(string database, CancellationToken cancellationToken)
    {
        if (_sql is not null)
            throw new InvalidOperationException("The connection has a SQL session already. Nothing was done.");
        _sql = await admin.OpenSqlInDatabaseAsync(database, cancellationToken).ConfigureAwait(false);
        return Answer(new SqlPart(), AdminJson.Default.SqlPart);
    }

    private async Task<AdminFrame> RunSqlAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        string text = Needed(request.Text, "text");
        if (_copy is not null)
            throw new InvalidOperationException("The data of a COPY has not ended. Nothing was done.");
        _sql ??= await admin.OpenSqlAsync(cancellationToken).ConfigureAwait(false);
        IAsyncEnumerable<SqlPart> parts =
            request.TakesCopyData ? _sql.CopyToAsync(text, cancellationToken) : _sql.RunAsync(text, cancellationToken);
        await foreach (SqlPart part in parts.ConfigureAwait(false))
            await WriteAsync(AdminFrame.Of(AdminFrameKind.Part, part, AdminJson.Default.SqlPart), cancellationToken).ConfigureAwait(false);
        return Answer(new SqlPart(), AdminJson.Default.SqlPart);
    }

    private async Task<AdminBackup> BackUpAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        ProgressRelay progress = new();
        BackupOptions options = new()
        {
            Chain = Needed(request.Chain, "chain"),
            Full = request.Full,
            Unencrypted = request.Unencrypted,
            Encryption = EncryptionOf(request),
            Progress = request.TellsProgress ? progress : null,
        };
        if (request.BytesPerSecond is { } rate)
            options = options with { BytesPerSecond = rate };
        using LentStore? lent = await FindStoreAsync(request, cancellationToken).ConfigureAwait(false);
        Task<BackupInfo> work = lent is null ? admin.BackupAsync(Needed(request.Folder, "folder"), options, cancellationToken)
            : admin.BackupAsync(lent, options, cancellationToken);
        BackupInfo made = await progress.RunAsync(work, WriteAsync, cancellationToken).ConfigureAwait(false);
        return new AdminBackup(made.Chain, made.Name, made.IsFull, made.Timestamp.Value, made.Keys, made.Bytes);
    }

    private async Task<AdminBackup> RestoreAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        ProgressRelay progress = new();
        RestoreOptions options = new()
        {
            Chain = Needed(request.Chain, "chain"),
            At = request.At,
            AtTimestamp = request.AtTimestamp is { } timestamp ? new Timestamp(timestamp) : null,
            Range = RangeOf(request),
            Tables = request.Tables ?? [],
            AcceptDifferences = request.AcceptDifferences,
            Database = request.Database,
            TargetDatabase = request.TargetDatabase,
            Progress = request.TellsProgress ? progress : null,
            Encryption = EncryptionOf(request),
        };
        using LentStore? lent = await FindStoreAsync(request, cancellationToken).ConfigureAwait(false);
        Task<RestoreInfo> work = lent is null ? admin.RestoreAsync(Needed(request.Folder, "folder"), options, cancellationToken)
            : admin.RestoreAsync(lent, options, cancellationToken);
        RestoreInfo done = await progress.RunAsync(work, WriteAsync, cancellationToken).ConfigureAwait(false);
        return new AdminBackup(options.Chain, "", IsFull: false, done.Timestamp.Value, done.Keys, done.Bytes, done.Warnings)
        {
            TotalKeys = done.TotalKeys,
            TotalBytes = done.TotalBytes,
        };
    }

    /// <summary>Returns the lent store that the request names, or null if it names a folder.</summary>
    private async Task<LentStore?> FindStoreAsync(AdminRequest request, CancellationToken cancellationToken) =>
        request.Store is null ? null : await stores.TakeAsync(request.Store, cancellationToken).ConfigureAwait(false);

    private async Task<AdminFrame> StartArchiveAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        ArchiveOptions options = new()
        {
            Chain = Needed(request.Chain, "chain"),
            Encryption = EncryptionOf(request),
            Unencrypted = request.Unencrypted,
        };
        using LentStore? lent = await FindStoreAsync(request, cancellationToken).ConfigureAwait(false);
        if (lent is not null)
        {
            return Answer(await admin.RunArchiveAsync(lent, Needed(request.Name, "name"), options, cancellationToken).ConfigureAwait(false),
                AdminJson.Default.ArchiveStatus);
        }

        await admin.StartArchiveAsync(Needed(request.Folder, "folder"), options, cancellationToken).ConfigureAwait(false);
        return Answer(new AdminValue(null), AdminJson.Default.AdminValue);
    }

    private async Task<AdminFrame> DropHoldAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        await admin.DropHoldAsync(Needed(request.Name, "name"), cancellationToken).ConfigureAwait(false);
        return Answer(new AdminValue(null), AdminJson.Default.AdminValue);
    }

    private async Task<AdminFrame> RecordActionAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        await admin.RecordActionAsync(Needed(request.Text, "text"), request.By, cancellationToken).ConfigureAwait(false);
        return Answer(new AdminValue(null), AdminJson.Default.AdminValue);
    }

    private static BackupEncryption? EncryptionOf(AdminRequest request) =>
        request.Passphrase is null ? null : BackupEncryption.FromPassphrase(request.Passphrase);

    private static KeyRange RangeOf(AdminRequest request)
    {
        byte[] start = request.Start ?? [];
        return request.End is { } end ? KeyRange.Between(start, end) : start.Length == 0 ? KeyRange.All : KeyRange.From(start);
    }

    private async Task<AdminFrame> ScanAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        KeyRange range = RangeOf(request);
        ScanOptions options = new()
        {
            Reverse = request.Reverse,
            Limit = request.Limit,
            At = request.At,
            AtTimestamp = request.AtTimestamp is { } timestamp ? new Timestamp(timestamp) : null,
            MaxStaleness = request.MaxStaleness,
        };
        List<AdminEntry> part = [];
        int bytes = 0;
        await foreach (ScanEntry entry in admin.ScanAsync(range, options, cancellationToken).ConfigureAwait(false))
        {
            int entryBytes = entry.Key.Length + entry.Value.Length;
            if (part.Count > 0 && (bytes + entryBytes > PartBytes || part.Count == PartEntriesMax))
            {
                await WriteAsync(AdminFrame.Of(AdminFrameKind.Part, part, AdminJson.Default.IReadOnlyListAdminEntry), cancellationToken)
                    .ConfigureAwait(false);
                part.Clear();
                bytes = 0;
            }

            part.Add(new AdminEntry(entry.Key, entry.Value, entry.ExpiresAt));
            bytes += entryBytes;
        }

        return Answer(part, AdminJson.Default.IReadOnlyListAdminEntry);
    }

    private async Task<AdminFrame> WriteBatchAsync(IReadOnlyList<AdminWrite> writes, CancellationToken cancellationToken)
    {
        WriteBatch batch = new();
        foreach (AdminWrite write in writes)
        {
            if (write.Value is null)
                batch.Delete(write.Key);
            else if (write.LifeMilliseconds == 0)
                batch.Put(write.Key, write.Value);
            else
                batch.Put(write.Key, write.Value, TimeSpan.FromMilliseconds(write.LifeMilliseconds));
        }

        await admin.WriteAsync(batch, cancellationToken).ConfigureAwait(false);
        return Answer(new AdminValue(null), AdminJson.Default.AdminValue);
    }

    private async Task WriteAsync(AdminFrame frame, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_messageLimit);
        try
        {
            await frame.WriteAsync(output, limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
        {
            throw new AnswerNotReadException(error);
        }
    }

    private static AdminFrame Refuse(AdminFrame frame)
    {
        string why = frame.Kind == AdminFrameKind.None ? Encoding.UTF8.GetString(frame.Body.Span)
            : $"A message of kind {(byte)frame.Kind} arrived where a request was expected.";
        return AdminFrame.Of(AdminFrameKind.Failure, new AdminFailure(nameof(InvalidDataException), why, IsTransient: false),
            AdminJson.Default.AdminFailure);
    }

    private static AdminFrame Answer<T>(T message, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type) =>
        AdminFrame.Of(AdminFrameKind.Answer, message, type);

    private static ReadOptions ReadOptionsOf(AdminRequest request) => new()
    {
        At = request.At,
        AtTimestamp = request.AtTimestamp is { } timestamp ? new Timestamp(timestamp) : null,
        MaxStaleness = request.MaxStaleness,
    };

    private static int ShardOf(AdminRequest request) => request.Shard ?? throw Missing("shard");

    private static T Needed<T>(T? field, string name) where T : class => field ?? throw Missing(name);

    private static ArgumentException Missing(string name) => new($"The request has no '{name}'. Nothing was done.");

    /// <summary>The client has disconnected or stopped reading, so no error reply can be sent.</summary>
    private sealed class AnswerNotReadException(Exception inner) : IOException("The answer was not taken.", inner);
}
