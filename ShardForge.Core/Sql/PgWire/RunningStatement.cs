using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// Cancels a connection's running statement on a cancel request, on <c>statement_timeout</c>, or when the connection ends.
/// </summary>
/// <remarks>Statements share one token until it has been cancelled.</remarks>
[SuppressMessage("Design", "CA1001", Justification = "End stops the timer; a signal may still arrive after the connection has ended.")]
internal sealed class RunningStatement(TimeProvider timeProvider) : ICancelTraps
{
    private const string TimeoutMessage = "canceling statement due to statement timeout";

    private const string OverloadMessage = "The statement would have to wait, and the large statements that wait already have all the "
        + "memory for that (8 x Limits.AllStatementsBytesMax). It was cancelled. Retry after a pause.";

    private readonly Lock _gate = new();
    private readonly Stack<CancelTrap> _traps = new();
    private CancellationTokenSource _source = new();
    private CancellationTokenSource? _clock;
    private Cause _cause;
    private bool _isRunning;

    private enum Cause
    {
        Timeout,
        Request,
        Overload,
        Expiry,
        Abort,
    }

    /// <summary>Starts a statement and returns its cancellation token. A <paramref name="timeout"/> of zero means no limit.</summary>
    public CancellationToken Begin(TimeSpan timeout)
    {
        lock (_gate)
        {
            if (!_isRunning && _source.IsCancellationRequested && _cause != Cause.Abort)
                _source = new CancellationTokenSource();
            _isRunning = true;
            SetClock(timeout);
            return _source.Token;
        }
    }

    public void End()
    {
        lock (_gate)
        {
            _isRunning = false;
            SetClock(TimeSpan.Zero);
        }
    }

    // Each statement has a clock of its own, so that one which fires late cannot cancel the next statement.
    private void SetClock(TimeSpan timeout)
    {
        _clock?.Dispose();
        _clock = timeout > TimeSpan.Zero ? new CancellationTokenSource(timeout, timeProvider) : null;
        _clock?.Token.UnsafeRegister(static (self, clock) => ((RunningStatement)self!).OnTimeout(clock), this);
    }

    private void OnTimeout(CancellationToken clock)
    {
        lock (_gate)
        {
            if (_clock?.Token == clock)
                Cancel(Cause.Timeout);
        }
    }

    /// <summary>Cancels the running statement. A request that arrives between statements is ignored.</summary>
    public void Cancel() => Cancel(Cause.Request);

    /// <summary>Cancels the running statement, because the node has no memory in which its large message could wait.</summary>
    public void Refuse() => Cancel(Cause.Overload);

    public void Expire() => Cancel(Cause.Expiry);

    /// <summary>Cancels this statement and every later one.</summary>
    public void Abort() => Cancel(Cause.Abort);

    private void Cancel(Cause cause)
    {
        lock (_gate)
        {
            if (_cause == Cause.Abort || (cause != Cause.Abort && (!_isRunning || _source.IsCancellationRequested)))
                return;
            _cause = cause;

            // The token is cancelled at once, and the statement's callbacks run on another thread, outside the lock.
            if (cause is Cause.Timeout or Cause.Request && _traps.TryPeek(out CancelTrap? trap))
                trap.Fire(new(SqlState.Cancelled, cause == Cause.Timeout ? TimeoutMessage : "canceling statement due to user request"));
            else
                _ = _source.CancelAsync();
        }
    }

    public CancelTrap Set(CancellationToken outer)
    {
        CancelTrap trap = new(outer);
        lock (_gate)
            _traps.Push(trap);
        return trap;
    }

    public void Remove(CancelTrap trap)
    {
        trap.Close();
        lock (_gate)
        {
            CancelTrap newest = _traps.Pop();
            Invariant.Check(newest == trap);
            if (trap.Error is not null)
                Cancel(_cause);
        }
    }

    /// <summary>Replaces a cancellation error with that of the timeout or the refusal that has caused it.</summary>
    public SqlException Explain(SqlException error)
    {
        lock (_gate)
        {
            return error.SqlState != SqlState.Cancelled || !_source.IsCancellationRequested ? error : _cause switch
            {
                Cause.Timeout => new SqlException(error.SqlState, TimeoutMessage),

                // After an error of class 53, Npgsql would empty its pool.
                Cause.Overload => new SqlException(SqlState.SerializationFailure, OverloadMessage),
                _ => error,
            };
        }
    }
}
