using ShardForge.Common;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.PgWire.Queries;
using ShardForge.Sql.PgWire.Streaming;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire;

/// <summary>The message loop of an authenticated client: reads its messages, handles them in order, and writes the responses.</summary>
/// <remarks>
/// Responses are flushed at the end of a batch (Sync or Query) and when no further message has arrived, so that a batch's responses travel
/// together. The flush never waits for the next batch, which may run long, because a client cancels that batch only once it knows that the
/// previous one has finished.
/// </remarks>
internal sealed class ClientSession(
    ClientConnection connection, ClientChannel channel, SqlSession session, ListenerContext context, StartupRequest request)
{
    // Notices beyond this size are dropped, because a statement cannot wait for the client while it raises one.
    private const int UnsentNoticeBytesMax = 16 * 1024 * 1024;

    private const string MessageTypes = "QPBDECHSdcfF";

    private readonly MessageReader _reader = channel.Reader;
    private readonly MessageWriter _writer = channel.Writer;
    private readonly SimpleQuery _simple = new(session, channel.Writer, connection.Running);
    private readonly ExtendedQuery _extended = new(session, channel, connection.Running);
    private readonly SettingReports _reports = new(session.Settings);
    private readonly BatchContext _batch = new(session, context.Callers, new NpgsqlScope(session)
    {
        MayBeNpgsql = request.Settings.Exists(static setting => setting.Name == "client_encoding"),
    });

    private readonly NpgsqlReset _reset = new(session, channel.Writer);
    private readonly ConnectionWatch _watch = new(channel, connection.Running);
    private readonly LargeMessageRoom _room = new(session, channel.Reader, connection);
    private bool _skipsToSync;
    private bool _hasEndedBatch;
    private bool _hasNewNotices;
    private bool _isAnswerLate;

    /// <summary>Null unless the connection is one for replication.</summary>
    public ReplicationCommands? Replication { get; init; }

    private bool IsInTransaction => session.Transaction.Status != TransactionStatus.Idle;

    private bool TakesNotifications => _hasEndedBatch && !IsInTransaction && !session.Channels.Listening.IsEmpty;

    private TimeSpan IdleLimit => IsInTransaction ? session.Settings.View.IdleInTransactionTimeout : session.Settings.View.IdleTimeout;

    /// <summary>
    /// The token for waiting on the client. During a graceful stop, the client may still finish a batch that it has begun.
    /// </summary>
    private CancellationToken EndOfWaiting => _hasEndedBatch ? connection.Closing : connection.Aborted;

    /// <summary>Handles messages until the client disconnects.</summary>
    /// <exception cref="SqlException">A fatal error, which the caller must still send to the client.</exception>
    public async Task RunAsync()
    {
        Greet();
        _batch.Open();
        try
        {
            await _writer.FlushAsync(connection.Aborted).ConfigureAwait(false);
            if (Replication is null)
                _watch.Start();
            while (true)
            {
                // A client takes an error before ReadyForQuery for the failure of its statement, which may have committed.
                if (_hasEndedBatch || !_reader.HasMessage || _reader.NextType != 'S')
                {
                    if (_hasEndedBatch || _writer.IsFull || !_reader.HasMessage)
                        await _writer.FlushAsync(connection.Aborted).ConfigureAwait(false);
                    EndOfWaiting.ThrowIfCancellationRequested();
                }

                if (_hasEndedBatch && !_reader.HasMore && !channel.IsPolled)
                    connection.Poll.Wait();
                bool isDropped = false;
                while (!isDropped && !_reader.TryRead(MessageReader.BytesMax))
                {
                    isDropped = _room.IsNeeded && (_skipsToSync || !await _room.TryEnterAsync(EndOfWaiting).ConfigureAwait(false));
                    if (!(isDropped ? await _reader.SkipAsync(ReceiveAsync).ConfigureAwait(false)
                        : _reader.Advance(await ReceiveAsync().ConfigureAwait(false))))
                        return;
                }

                char type = (char)_reader.Type;
                if (type == 'X' || (type is 'Q' or 'E' or 'S' && _watch.IsLost))
                    return;
                if (!MessageTypes.Contains(type, StringComparison.Ordinal))
                    throw new SqlException(SqlState.ProtocolViolation, $"invalid frontend message type {_reader.Type}");

                // CopyData, CopyDone and CopyFail are leftovers of a failed COPY. After an error, all messages up to Sync are skipped.
                if (type is 'd' or 'c' or 'f' || (_skipsToSync && type != 'S'))
                    continue;
                DriverQuery own = type == 'Q' && _hasEndedBatch ? DriverQueries.Find(_reader.Body.Span) : DriverQuery.None;
                if (_hasEndedBatch)
                {
                    await _batch.BeginAsync(own).ConfigureAwait(false);
                    session.Outcome.BeginBatch();
                    ShowStandby();
                }

                _hasEndedBatch = _skipsToSync = false;
                if (type is 'Q' or 'E' && EventLoop.Current is not null)
                {
                    if (session.Settings.View.DisabledFastPaths.HasAny(FastPaths.EventLoop))
                        await ThreadPoolYield.Wait();
                    else
                        session.Engine.Client.Context.Instruments.Count(FastPaths.EventLoop);
                }

                try
                {
                    if (isDropped)
                        throw new SqlException(SqlState.Cancelled, "canceling statement due to user request");
                    if (type is 'Q' or 'E' && own == DriverQuery.None)
                    {
                        _batch.CheckStatement();
                        _reset.NoteStatement();
                    }

                    await _watch.During(HandleAsync(type, own, _reader.Body, connection.Aborted)).ConfigureAwait(false);
                }
                catch (Exception error) when (_watch.IsLost && error is OperationCanceledException or SqlException)
                {
                    return;
                }
                catch (Exception error) when (error is not (IOException or ObjectDisposedException))
                {
                    Fail(await DroppedDatabase.ExplainAsync(session, error, connection.Aborted).ConfigureAwait(false), own);
                }

                if (type is not ('Q' or 'S' or 'F'))
                    continue;
                if (!IsInTransaction)
                    await _extended.ClosePortalsAsync().ConfigureAwait(false);
                if (_reset.IsDue)
                    await _reset.ApplyAsync(connection.Aborted).ConfigureAwait(false);
                await session.Locks.Released.ConfigureAwait(false);
                _isAnswerLate = channel.WasSeenToEnd;
                WriteReady();
                _batch.End();
                _room.Leave();
            }
        }
        catch (Exception error) when (!_hasEndedBatch && session.Outcome.HasCommitted && error is not IOException)
        {
            if (session.Outcome.Explain(error is OperationCanceledException ? ClientConnection.Terminated() : error) is { } explained)
                throw explained;
            throw;
        }
        finally
        {
            _watch.Stop();
            _room.Leave();

            // Short statements end before anything could cancel them, so this is how their clients are seen to give up.
            if (_reader.Type != 'X' && (IsInTransaction || _isAnswerLate))
                session.Waits.Ticket.NoteAbandoned();
            await _batch.CloseAsync().ConfigureAwait(false);
            await _extended.ClosePortalsAsync().ConfigureAwait(false);
        }
    }

    private void Greet()
    {
        session.CopyChannel = new WireCopyChannel(_reader, _writer, connection.Aborted);
        session.Notices.Receiver = WriteNotice;
        session.Notices.Flush = FlushNoticesAsync;
        _writer.Settings = session.Settings;
        session.Waits.LeaveMessageRoom = _room.StepAside;
        _writer.Stalled = _room.OnStalled;
        ShowStandby();
        _reports.WriteChanges(_writer);
        _writer.Begin('K');
        _writer.WriteInt32(session.ProcessId);
        _writer.WriteInt32(session.Client!.CancelKey);
        _writer.End();
        WriteReady();
    }

    private ValueTask HandleAsync(char type, DriverQuery own, ReadOnlyMemory<byte> body, CancellationToken aborted) => type switch
    {
        'Q' when own == DriverQuery.Reset => AnswerReset(),
        'Q' when own == DriverQuery.Commit && _reset.IsPending && session.Transaction.Status == TransactionStatus.Failed =>
            throw AbortScope(),
        'Q' when Replication is not null => ReplicateAsync(new MessageBody(body, session.Settings.View.ClientEncoding).ReadText()),
        'Q' => _simple.RunAsync(new MessageBody(body, session.Settings.View.ClientEncoding).ReadText(), aborted),
        'P' or 'B' or 'D' => PrepareAsync(type, body),
        'E' => _extended.ExecuteAsync(body, aborted),
        'C' => _extended.CloseAsync(body),
        'H' => _writer.FlushAsync(aborted),
        'S' => _extended.SyncAsync(aborted),
        _ => throw SqlException.NotSupported("The function call protocol"),
    };

    private ValueTask AnswerReset()
    {
        _reset.Answer();
        return default;
    }

    // Npgsql takes any answer to COMMIT for a success. On PostgreSQL, the failure of its reset tells it that the scope has failed.
    private SqlException AbortScope()
    {
        session.Rollback();
        return new SqlException(
            SqlState.FailedTransaction, "A command of the TransactionScope has failed, so it was rolled back. Nothing was written.");
    }

    private async ValueTask ReplicateAsync(string text)
    {
        if (!await Replication!.TryRunAsync(text).ConfigureAwait(false))
            await _simple.RunAsync(text, connection.Aborted).ConfigureAwait(false);
    }

    /// <summary>
    /// Handles Parse, Bind and Describe. They may parse and plan, so a cancel request and <c>statement_timeout</c> apply to them too.
    /// </summary>
    private async ValueTask PrepareAsync(char type, ReadOnlyMemory<byte> body)
    {
        CancellationToken cancellationToken = connection.Running.Begin(session.Settings.View.StatementTimeout);
        try
        {
            if (type == 'P')
                await _extended.ParseAsync(body, cancellationToken).ConfigureAwait(false);
            else if (type == 'B')
                await _extended.BindAsync(body, cancellationToken).ConfigureAwait(false);
            else
                await _extended.DescribeAsync(body, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            connection.Running.End();
        }
    }

    /// <summary>Sends an ErrorResponse, and skips the client's pipelined messages up to the next Sync.</summary>
    private void Fail(Exception error, DriverQuery own)
    {
        SqlException? translated = session.Outcome.Explain(error);
        if (translated is null)
        {
            context.ReportFault(error);
            translated = new SqlException(SqlState.InternalError, $"{error.GetType().Name}: {error.Message}");
        }

        // Npgsql reports any error of a scope's COMMIT as an abort, and only a broken connection as an outcome that is in doubt.
        if (own == DriverQuery.Commit && translated.SqlState == SqlState.OutcomeUnknown && (_batch.IsOfScope || _reset.IsPending))
            throw new IOException(translated.Message, translated);

        // Drivers retry after 57P01, so that code must not replace an error that says the commit may have happened.
        if (connection.Aborted.IsCancellationRequested && translated.SqlState == SqlState.OutcomeUnknown)
            throw translated;
        if (session.Lease.IsTerminated && translated.SqlState is SqlState.AdminShutdown or SqlState.OutcomeUnknown)
            throw translated;

        // After a full heap, the statement may still be running, and there may be no memory to find out what the query was.
        if (translated.GetBaseException() is OutOfMemoryException
            && (translated.SqlState == SqlState.OutcomeUnknown || (_reader.Type == 'Q' && _reader.HasMore)))
            throw translated;
        connection.Aborted.ThrowIfCancellationRequested();
        SqlException explained = connection.Running.Explain(translated);
        if (explained != translated)
            explained = session.Outcome.Explain(explained)!;

        // Only the end of the session keeps a command from running that the client has sent already.
        if (_batch.EndsSession || (DriverQueries.IsOfNode(translated) && (DriverQueries.PrecedesCommand(own) || NextBatchDependsOnThis())))
            throw explained;
        session.CountError(translated.SqlState, translated.Message);
        session.Transaction.Fail();
        _writer.WriteError(explained);
        _skipsToSync = true;
    }

    /// <summary>Whether the client has already sent a batch that would now run without the role or the transaction of this one.</summary>
    private bool NextBatchDependsOnThis()
    {
        // A failed block refuses what follows.
        if ((IsInTransaction && !session.Transaction.IsImplicit) || !_reader.HasMore)
            return false;
        string? text = _reader.Type switch
        {
            (byte)'Q' when _reader.NextType != 'X' && !_reader.Body.IsEmpty =>
                new MessageBody(_reader.Body, session.Settings.View.ClientEncoding).ReadText(),
            (byte)'E' when _reader.HasBatchAfterSync => _extended.LastExecuted?.Source,
            _ => null,
        };
        return text is not null && DriverQueries.PreparesSession(session, text);
    }

    private void ShowStandby()
    {
        if (context.Options.ReportFollowersAsStandby)
            session.Settings.ShowAsStandby(!DatabaseLeader.IsHere(session.Engine));
    }

    private void WriteReady()
    {
        (_hasEndedBatch, _skipsToSync) = (true, false);
        session.Client!.BecomeIdle();
        try
        {
            WriteNotifications();
        }
        finally
        {
            // Lost notifications end the session, but the client must not take that for the failure of its batch.
            WriteStatus();
        }
    }

    private void WriteStatus()
    {
        ShowStandby();
        _reports.WriteChanges(_writer);
        _writer.Begin('Z');
        _writer.WriteByte((byte)(session.Transaction.Status switch
        {
            TransactionStatus.Failed => 'E',
            TransactionStatus.Open => 'T',
            _ => 'I',
        }));
        _writer.End();
    }

    private void WriteNotice(ShardForgeNotice notice)
    {
        if (_writer.UnsentBytes > UnsentNoticeBytesMax)
            return;
        _writer.WriteNotice(notice);
        _hasNewNotices = true;
        if (_writer.UnsentBytes > UnsentNoticeBytesMax)
            _writer.WriteNotice(new ShardForgeNotice("WARNING", SqlState.LimitExceeded, "too many notices; further ones are dropped"));
    }

    private async ValueTask FlushNoticesAsync(CancellationToken cancellationToken)
    {
        if (!_hasNewNotices)
            return;
        _hasNewNotices = false;

        // A write that is given up ends the connection, so a client gets a moment to read after its statement was cancelled.
        using CancellationTokenSource grace = new(Timeout.InfiniteTimeSpan, context.TimeProvider);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(grace.Token, connection.Aborted);
        CancellationTokenRegistration watch = cancellationToken.Register(() => grace.CancelAfter(TimeSpan.FromSeconds(1)));
        try
        {
            await using (watch.ConfigureAwait(false))
                await _writer.FlushAsync(either.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
        {
            // A routine must not catch this as an error of its own. The writer fails again when the statement has ended.
            connection.Running.Abort();
        }
    }

    private void WriteNotifications()
    {
        while (TakesNotifications && !_writer.IsFull && session.Channels.TryTake() is { } notification)
        {
            _writer.Begin('A');
            _writer.WriteInt32(notification.ProcessId);
            _writer.WriteText(notification.Channel);
            _writer.WriteText(notification.Payload);
            _writer.End();
        }
    }

    // ---- waiting for the client

    private ValueTask<int> ReceiveAsync() =>
        _room.During(IdleLimit == TimeSpan.Zero && !TakesNotifications ? _reader.ReceiveAsync(EndOfWaiting) : WatchAndReceiveAsync());

    /// <summary>Waits for the client's next bytes, while enforcing the idle timeout and sending notifications.</summary>
    private async ValueTask<int> WatchAndReceiveAsync()
    {
        using CancellationTokenSource clock = new(IdleLimit == TimeSpan.Zero ? Timeout.InfiniteTimeSpan : IdleLimit, context.TimeProvider);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(clock.Token, EndOfWaiting);
        Task<int> receiving = _reader.ReceiveAsync(either.Token).AsTask();
        try
        {
            while (TakesNotifications
                && await Task.WhenAny(receiving, session.Channels.Inbox.WaitAsync()).ConfigureAwait(false) != receiving)
            {
                WriteNotifications();
                await _writer.FlushAsync(either.Token).ConfigureAwait(false);
            }

            return await receiving.ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (clock.IsCancellationRequested)
        {
            throw IsInTransaction
                ? new SqlException(SqlState.IdleInTransactionTimeout, "terminating connection due to idle-in-transaction timeout")
                : new SqlException(SqlState.IdleTimeout, "terminating connection due to idle-session timeout");
        }
        finally
        {
            // The reader's buffer must not go back to its pool while the socket may write into it.
            await either.CancelAsync().ConfigureAwait(false);
            await ((Task)receiving).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
