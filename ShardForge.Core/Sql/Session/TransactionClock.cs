using ShardForge.Common;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Enforces <c>transaction_timeout</c>: cancels the running statement, and lets others take the transaction's locks.</summary>
/// <remarks>
/// As in PostgreSQL, the clock starts with each transaction, also after a procedure's commit. Inside a transaction, setting 0 stops it, and
/// any other value starts it from that moment if it is stopped. So changing 5 s to 1 h does not move the deadline, unless 0 comes between.
/// The session's thread calls this type, and a timer's thread cancels.
/// </remarks>
internal sealed class TransactionClock : IDisposable
{
    private readonly SqlSession _session;
    private readonly Lock _gate = new();
    private (long StartedAt, TimeSpan Timeout)? _running;
    private ClientTransaction? _transaction;
    private ITimer? _timer;
    private object? _run;
    private bool _isInStatement;
    private volatile bool _hasExpired;

    public TransactionClock(SqlSession session)
    {
        _session = session;
        session.Settings.OnTransactionTimeout = FollowSetting;
    }

    /// <summary>Whether the time of the last statement's transaction is over.</summary>
    public bool HasExpired => _hasExpired;

    private TimeProvider Time => _session.Engine.Client.Context.TimeProvider;

    private TimeSpan? Left => _running is var (startedAt, timeout) ? timeout - Time.GetElapsedTime(startedAt) : null;

    public static SqlException TimedOut(Exception? cause) =>
        new(SqlState.TransactionTimeout, "terminating transaction due to transaction timeout", innerException: cause);

    /// <summary>Forgets the timeout of a transaction that has ended, so that it does not explain a later cancellation.</summary>
    public void BeginBatch()
    {
        if (_running is null)
            _hasExpired = false;
    }

    /// <summary>Starts the clock outside a transaction. A statement that <paramref name="ends"/> one is not cancelled.</summary>
    /// <exception cref="SqlException">25P04: the time has run out between two statements.</exception>
    public void BeginStatement(bool ends)
    {
        _isInStatement = false;
        if (ends)
            StopTimer();
        else if (_session.Transaction.Status == TransactionStatus.Idle)
            BeginTransaction();
        else
            ThrowIfExpired();
        _isInStatement = !ends;
    }

    /// <exception cref="SqlException">25P04: the open transaction has no time left.</exception>
    public void ThrowIfExpired()
    {
        if (_hasExpired && _session.Transaction.Status == TransactionStatus.Open)
            throw TimedOut(cause: null);
    }

    public void EndStatement()
    {
        _isInStatement = false;
        if (_session.Transaction.Status == TransactionStatus.Idle)
            Dispose();
    }

    /// <summary>Starts the clock, unless the statement that begins the transaction has done so.</summary>
    public void BeginTransaction()
    {
        if (!_isInStatement)
        {
            Dispose();
            _hasExpired = false;
        }

        if (_running is null && !_hasExpired)
            Start();
    }

    /// <summary>Gives the deadline, and later changes of it, to the key-value transaction in which the statements run.</summary>
    public void Watch(ClientTransaction? transaction)
    {
        _transaction = transaction;
        if (_running is not null)
            transaction?.Limit(Left);
    }

    /// <summary>Stops or starts the clock after a statement has changed the setting.</summary>
    public void FollowSetting()
    {
        bool isWanted = _session.Settings.View.TransactionTimeout > TimeSpan.Zero;
        if (!_isInStatement || _hasExpired || isWanted == _running.HasValue)
            return;
        StopTimer();
        Start();
        _transaction?.Limit(Left);
        _session.Locks.FollowTimeout();
    }

    /// <summary>Stops the clock, at the end of a transaction.</summary>
    public void Dispose()
    {
        StopTimer();
        (_running, _transaction) = (null, null);
    }

    private void StopTimer()
    {
        if (_timer is null)
            return;
        lock (_gate)
            _run = null;
        _timer.Dispose();
        _timer = null;
    }

    private void Start()
    {
        TimeSpan timeout = _session.Settings.View.TransactionTimeout;
        _running = timeout > TimeSpan.Zero ? (Time.GetTimestamp(), timeout) : null;
        if (_running is not null)
            StartTimer(timeout);
    }

    private void StartTimer(TimeSpan timeout)
    {
        object run = new();
        lock (_gate)
            _run = run;
        _timer = LastResort.NewTimer(Time, () => Expire(run), timeout);
    }

    // The lock keeps a late timer from cancelling a statement of the next transaction.
    private void Expire(object run)
    {
        lock (_gate)
        {
            if (_run != run)
                return;
            _hasExpired = true;
            if (_session.Client is { } client)
                client.Traps.Expire();
            else
                _session.Activity.Cancel();
        }
    }
}
