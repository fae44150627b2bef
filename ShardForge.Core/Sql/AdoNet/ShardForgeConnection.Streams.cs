using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Copying;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql;

// COPY, LISTEN/NOTIFY and notices: the data that a connection exchanges with the application outside commands and readers.
public sealed partial class ShardForgeConnection
{
    private EventHandler<ShardForgeNotice>? _notice;

    /// <summary>
    /// Raised for each notice or warning, inside the call that runs the statement. A handler must not throw or use the connection.
    /// </summary>
    public event EventHandler<ShardForgeNotice>? Notice
    {
        add
        {
            _notice += value;
            ConnectNotices();
        }

        remove => _notice -= value;
    }

    /// <summary>
    /// Bulk-loads rows from a stream with <c>COPY FROM</c>. Either all rows are inserted or none. The load is part of the connection's
    /// transaction, if one is open.
    /// </summary>
    /// <param name="statement">One <c>COPY … FROM STDIN</c>, for example <c>copy users from stdin (format csv, header)</c>.</param>
    /// <param name="source">The data, which is read to its end and left open. If the stream throws, the statement fails with that
    /// exception.</param>
    /// <param name="cancellationToken">Cancels the statement, which fails with SQLSTATE 57014.</param>
    /// <returns>The number of rows that were inserted.</returns>
    /// <exception cref="ArgumentException"><paramref name="statement"/> is not a single <c>COPY … FROM STDIN</c>.</exception>
    /// <exception cref="ShardForgeSqlException">The statement failed. <see cref="ShardForgeSqlException.Where"/> names the line and column
    /// of invalid data.</exception>
    public Task<long> CopyFromAsync(string statement, Stream source, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(source);
        return CopyAsync(statement, source, isFrom: true, cancellationToken);
    }

    /// <summary>
    /// Exports a table or a query result to a stream with <c>COPY TO</c>. The rows come from one snapshot and are streamed.
    /// </summary>
    /// <param name="statement">One <c>COPY … TO STDOUT</c>, for example <c>copy (select * from users) to stdout (format csv)</c>.</param>
    /// <param name="destination">The output, which is flushed and left open. After an error it may hold some of the rows.</param>
    /// <param name="cancellationToken">Cancels the statement, which fails with SQLSTATE 57014.</param>
    /// <returns>The number of rows that were written.</returns>
    /// <exception cref="ArgumentException"><paramref name="statement"/> is not a single <c>COPY … TO STDOUT</c>.</exception>
    /// <exception cref="ShardForgeSqlException">The statement failed.</exception>
    public Task<long> CopyToAsync(string statement, Stream destination, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(destination);
        return CopyAsync(statement, destination, isFrom: false, cancellationToken);
    }

    /// <summary>
    /// Returns the next notification on the channels that the connection has subscribed to with <c>LISTEN</c>, and waits if there is none.
    /// Notifications arrive in commit order, and up to 16 MiB are buffered between calls. Do not run commands on the connection during the
    /// wait.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait without losing a notification.</param>
    /// <exception cref="InvalidOperationException">The connection is not listening on any channel, or a transaction is open.</exception>
    /// <exception cref="ShardForgeSqlException">Notifications were lost, because the buffer overflowed (54000), or the node stopped or was
    /// disconnected for too long (57P03). The connection is no longer listening.</exception>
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
            using CommandExecution texts = new(this, [(statement, command.Parameters)], timeoutSeconds: 0, batch: null, cancellationToken);
            if (session.Parse(statement, parameterNames: null, cancellationToken).Statements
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
