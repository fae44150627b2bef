using ShardForge.Sql.Copying;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

// What a session exchanges with the application besides commands and their rows: COPY, notifications, notices.
public sealed partial class ShardForgeConnection
{
    private EventHandler<ShardForgeNotice>? _notice;

    /// <summary>Raised for each notice or warning, within the call that runs its statement. A handler must not throw, nor use the
    /// connection.</summary>
    public event EventHandler<ShardForgeNotice>? Notice
    {
        add
        {
            _notice += value;
            ConnectNotices();
        }

        remove => _notice -= value;
    }

    /// <summary>Loads rows from a stream while it is read: all of them or none, in the connection's transaction if one is open.</summary>
    /// <param name="statement">One <c>COPY … FROM STDIN</c>, for example <c>copy users from stdin (format csv, header)</c>.</param>
    /// <param name="source">Read to its end and left open. If it throws, the statement fails with that exception.</param>
    /// <param name="cancellationToken">Ends the statement with 57014.</param>
    /// <returns>The number of rows that were inserted.</returns>
    /// <exception cref="ArgumentException"><paramref name="statement"/> is something else.</exception>
    /// <exception cref="ShardForgeSqlException"><see cref="ShardForgeSqlException.Where"/> names the line and column.</exception>
    public Task<long> CopyFromAsync(string statement, Stream source, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(source);
        return CopyAsync(statement, source, isFrom: true, cancellationToken);
    }

    /// <summary>Writes a table or the result of a query to a stream, from one snapshot, while the rows are read.</summary>
    /// <param name="statement">One <c>COPY … TO STDOUT</c>, for example <c>copy (select * from users) to stdout (format csv)</c>.</param>
    /// <param name="destination">Flushed and left open. After an error it may hold a part of the rows.</param>
    /// <param name="cancellationToken">Ends the statement with 57014.</param>
    /// <returns>The number of rows that were written.</returns>
    /// <exception cref="ArgumentException"><paramref name="statement"/> is something else.</exception>
    /// <exception cref="ShardForgeSqlException">The statement failed.</exception>
    public Task<long> CopyToAsync(string statement, Stream destination, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(destination);
        return CopyAsync(statement, destination, isFrom: false, cancellationToken);
    }

    /// <summary>Takes the next notification of the channels that the session has named in <c>LISTEN</c>, in the order of their commits,
    /// and waits if there is none. Up to 16 MiB are kept between calls. The connection runs no commands meanwhile.</summary>
    /// <param name="cancellationToken">Ends the wait; no notification is lost by that.</param>
    /// <exception cref="InvalidOperationException">The session listens on no channel, or a transaction is open.</exception>
    /// <exception cref="ShardForgeSqlException">Notifications are missing from here on: too many were waiting (54000), or the node has
    /// stopped or was cut off for too long (57P03). The session listens no more.</exception>
    public async ValueTask<ShardForgeNotification> WaitForNotificationAsync(CancellationToken cancellationToken = default)
    {
        if (Session.Transaction.Status != TransactionStatus.Idle)
            throw new InvalidOperationException("Notifications are delivered between transactions, and one is open.");
        if (Session.Channels.Listening.IsEmpty)
            throw new InvalidOperationException("The session listens on no channel. Run LISTEN first.");
        try
        {
            while (true)
            {
                if (Session.Channels.TryTake() is { } notification)
                    return notification;
                await Session.Channels.Inbox.WaitAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
            }
        }
        catch (SqlException error)
        {
            throw new ShardForgeSqlException(error);
        }
    }

    private async Task<long> CopyAsync(string statement, Stream stream, bool isFrom, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(statement);
        if (Reader is not null)
            throw new InvalidOperationException("A reader of the connection is open. Close it before the next command.");
        cancellationToken.ThrowIfCancellationRequested();
        SqlSession session = Session;
        try
        {
            using ShardForgeCommand command = CreateCommand();
            using StatementTexts texts = new(this, [(statement, command.Parameters)], timeoutSeconds: 0, batch: null, cancellationToken);
            if (session.Engine.Statements.Get(statement, parameterNames: null, cancellationToken).Statements
                is not [{ Statement: Copy copy }] || copy.IsFrom != isFrom)
                throw new ArgumentException($"Expected one COPY {(isFrom ? "FROM STDIN" : "TO STDOUT")} statement.", nameof(statement));
            session.CopyChannel = new StreamCopyChannel(stream);
            long count = 0;
            while (await texts.NextAsync().ConfigureAwait(false) is { } result)
                count = result.ChangedCount;
            return count;
        }
        catch (SqlException error)
        {
            throw new ShardForgeSqlException(error);
        }
        finally
        {
            session.CopyChannel = null;
        }
    }

    private void ConnectNotices()
    {
        if (_notice is not null && _session is not null)
            _session.Notices.Receiver = notice => _notice?.Invoke(this, notice);
    }
}
