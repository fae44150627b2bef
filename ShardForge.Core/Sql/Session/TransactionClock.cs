using ShardForge.Common;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session;

/// <summary>Cancels a session's running statement when its transaction has lasted for <c>transaction_timeout</c>.</summary>
/// <remarks>
/// As in PostgreSQL, the time counts from the transaction's first statement with that setting, and begins again when a procedure commits.
/// The session's thread calls this type, and a timer's thread cancels.
/// </remarks>
internal sealed class TransactionClock(SqlSession session) : IDisposable
{
    private readonly Lock _gate = new();
    private ITimer? _timer;
    private object? _run;
    private bool _isInStatement;
    private volatile bool _hasExpired;

    /// <summary>Whether the time of the last statement's transaction is over.</summary>
    public bool HasExpired => _hasExpired;

    /// <summary>Whether a statement of the open transaction may skip <see cref="BeginStatement"/>, which would do nothing.</summary>
    public bool IsSettled =>
        session.Settings.View.TransactionTimeout == TimeSpan.Zero ? _timer is null : _timer is not null && !_hasExpired;

    public static SqlException TimedOut(Exception? cause) =>
        new(SqlState.TransactionTimeout, "terminating transaction due to transaction timeout", innerException: cause);

    /// <summary>Forgets the timeout of a transaction that has ended, so that it does not explain a later cancellation.</summary>
    public void BeginBatch()
    {
        if (_timer is null)
            _hasExpired = false;
    }

    /// <summary>Starts the clock unless it runs. A statement that <paramref name="ends"/> its transaction is not limited.</summary>
    /// <exception cref="SqlException">25P04: the time has run out between two statements.</exception>
    public void BeginStatement(bool ends)
    {
        _isInStatement = !ends;
        if (ends || session.Settings.View.TransactionTimeout == TimeSpan.Zero)
        {
            Dispose();
            _hasExpired = false;
        }
        else if (_timer is null)
        {
            Start();
        }
        else if (_hasExpired && session.Transaction.Status == TransactionStatus.Open)
        {
            throw TimedOut(cause: null);
        }
    }

    public void EndStatement()
    {
        _isInStatement = false;
        if (session.Transaction.Status == TransactionStatus.Idle)
            Dispose();
    }

    public void EndTransaction()
    {
        Dispose();
        if (_isInStatement && !_hasExpired && session.Settings.View.TransactionTimeout > TimeSpan.Zero)
            Start();
    }

    /// <summary>Stops the clock. The next statement starts it again.</summary>
    public void Dispose()
    {
        lock (_gate)
            _run = null;
        _timer?.Dispose();
        _timer = null;
    }

    private void Start()
    {
        _hasExpired = false;
        object run = new();
        lock (_gate)
            _run = run;
        TimeSpan timeout = session.Settings.View.TransactionTimeout;
        _timer = LastResort.NewTimer(session.Engine.Client.Context.TimeProvider, () => Expire(run), timeout);
    }

    // The lock keeps a late timer from cancelling a statement of the next transaction.
    private void Expire(object run)
    {
        lock (_gate)
        {
            if (_run != run)
                return;
            _hasExpired = true;
            if (session.Client is { } client)
                client.Traps.Expire();
            else
                session.Activity.Cancel();
        }
    }
}
