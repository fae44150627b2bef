using System.Diagnostics.CodeAnalysis;
using System.Text;
using System.Text.Json.Serialization.Metadata;
using ShardForge.Common;
using static ShardForge.Admin.AdminRequest;

namespace ShardForge.Admin;

/// <summary>The server side of one admin connection. It executes the client's requests one at a time.</summary>
/// <remarks>
/// A client that stays idle, stalls in the middle of a message or does not read its reply is disconnected after a timeout. The next message
/// is read while a request runs, so a disconnect is noticed and cancels the request.
/// </remarks>
[SuppressMessage("Reliability", "CA2025", Justification = "The read-ahead task ends when its token source is cancelled.")]
internal sealed class AdminSession(
    Stream input, Stream output, InProcessAdmin admin, LentStores stores, Action<AdminRequest> note, AuditLog audit)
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
            answer = await ExecuteAsync(request.Read(AdminJson.Default.AdminRequest), cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested && error is not AnswerNotReadException)
        {
            answer = AdminFrame.Of(AdminFrameKind.Failure, AdminFailure.Of(error), AdminJson.Default.AdminFailure);
        }

        await WriteAsync(answer, cancellationToken).ConfigureAwait(false);
    }

    // Keys and SQL belong to the connection. Everything else is a command.
    private Task<AdminFrame> ExecuteAsync(AdminRequest request, CancellationToken cancellationToken) => request.Command switch
    {
        AdminCommand.Get => audit.RunAsync(request, () => GetAsync(request, cancellationToken)),
        AdminCommand.Scan => audit.RunAsync(request, () => ScanAsync(request, cancellationToken)),
        AdminCommand.Watch => audit.RunAsync(request, () => WatchAsync(request, cancellationToken)),
        AdminCommand.Write => audit.RunAsync(request, () => WriteBatchAsync(Needed(request.Writes), cancellationToken)),
        AdminCommand.Sql => RunSqlAsync(request, cancellationToken),
        AdminCommand.CopyFrom => CopyFromAsync(request, cancellationToken),
        AdminCommand.OpenDatabase => OpenDatabaseAsync(Needed(request.Database), cancellationToken),
        _ => RunCommandAsync(request, cancellationToken),
    };

    private async Task<AdminFrame> RunCommandAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        note(request);
        ProgressRelay progress = new();
        request = BackupRequests.FromWire(request, progress);
        using LentStore? lent =
            request.Store is null ? null : await stores.TakeAsync(request.Store, cancellationToken).ConfigureAwait(false);
        Task<AdminAnswer> work = admin.Dispatcher.RunAsync(request with { Objects = lent }, cancellationToken);
        return BackupRequests.WriteAnswer(await progress.RunAsync(work, WriteAsync, cancellationToken).ConfigureAwait(false), request);
    }

    private async Task<AdminFrame> GetAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        ReadOptions options = new() { At = request.At, AtTimestamp = request.GetTimestamp(), MaxStaleness = request.MaxStaleness };
        byte[]? value = await admin.GetAsync(Needed(request.Key), options, cancellationToken).ConfigureAwait(false);
        return Answer(new AdminValue(value), AdminJson.Default.AdminValue);
    }

    // Progress elements are sent too, because writing them detects a client that has disconnected.
    private async Task<AdminFrame> WatchAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        FeedPosition from = new(new Timestamp(request.AtTimestamp ?? Timestamp.Max.Value));
        await foreach (ChangeSet set in admin.WatchAsync(request.GetRange(), from, cancellationToken).ConfigureAwait(false))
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
        _sql ??= await admin.OpenSqlAsync(database: null, cancellationToken).ConfigureAwait(false);
        RemoteCopyIn copy = _copy ??= new RemoteCopyIn(_sql, Needed(request.Text));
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
        _sql = await admin.OpenSqlAsync(database, cancellationToken).ConfigureAwait(false);
        return Answer(new SqlPart(), AdminJson.Default.SqlPart);
    }

    private async Task<AdminFrame> RunSqlAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        string text = Needed(request.Text);
        if (_copy is not null)
            throw new InvalidOperationException("The data of a COPY has not ended. Nothing was done.");
        _sql ??= await admin.OpenSqlAsync(database: null, cancellationToken).ConfigureAwait(false);
        IAsyncEnumerable<SqlPart> parts =
            request.TakesCopyData ? _sql.CopyToAsync(text, cancellationToken) : _sql.RunAsync(text, cancellationToken);
        await foreach (SqlPart part in parts.ConfigureAwait(false))
            await WriteAsync(AdminFrame.Of(AdminFrameKind.Part, part, AdminJson.Default.SqlPart), cancellationToken).ConfigureAwait(false);
        return Answer(new SqlPart(), AdminJson.Default.SqlPart);
    }

    private async Task<AdminFrame> ScanAsync(AdminRequest request, CancellationToken cancellationToken)
    {
        KeyRange range = request.GetRange();
        ScanOptions options = new()
        {
            Reverse = request.Reverse,
            Limit = request.Limit,
            At = request.At,
            AtTimestamp = request.GetTimestamp(),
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

    private static AdminFrame Answer(object message, JsonTypeInfo type) => AdminFrame.Of(AdminFrameKind.Answer, message, type);

    /// <summary>The client has disconnected or stopped reading, so no error reply can be sent.</summary>
    private sealed class AnswerNotReadException(Exception inner) : IOException("The answer was not taken.", inner);
}
