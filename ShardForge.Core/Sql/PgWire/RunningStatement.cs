using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// Cancels a connection's running statement on a cancel request, on <c>statement_timeout</c>, or when the connection ends.
/// </summary>
/// <remarks>A suspended portal resumes with the same token, so the token is replaced only after it has been cancelled.</remarks>
[SuppressMessage("Design", "CA1001", Justification = "End stops the timer; a signal may still arrive after the connection has ended.")]
internal sealed class RunningStatement(TimeProvider timeProvider)
{
    private readonly Lock _gate = new();
    private CancellationTokenSource _source = new(Timeout.InfiniteTimeSpan, timeProvider);
    private Cause _cause;
    private bool _isRunning;
    private bool _hasClock;

    private enum Cause
    {
        Timeout,
        Request,
        Abort,
    }

    /// <summary>Starts a statement and returns its cancellation token. A <paramref name="timeout"/> of zero means no limit.</summary>
    public CancellationToken Begin(TimeSpan timeout)
    {
        lock (_gate)
        {
            if (!_isRunning && _source.IsCancellationRequested && _cause != Cause.Abort)
                (_source, _cause) = (new CancellationTokenSource(Timeout.InfiniteTimeSpan, timeProvider), Cause.Timeout);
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

    private void SetClock(TimeSpan timeout)
    {
        if (timeout > TimeSpan.Zero)
            _source.CancelAfter(timeout);
        else if (_hasClock)
            _source.CancelAfter(Timeout.InfiniteTimeSpan);
        _hasClock = timeout > TimeSpan.Zero;
    }

    /// <summary>Cancels the running statement. A request that arrives between statements is ignored.</summary>
    public void Cancel() => Cancel(Cause.Request);

    /// <summary>Cancels this statement and every later one.</summary>
    public void Abort() => Cancel(Cause.Abort);

    private void Cancel(Cause cause)
    {
        lock (_gate)
        {
            if (_cause == Cause.Abort || (!_isRunning && cause == Cause.Request))
                return;
            _cause = cause;

            // The token is cancelled at once, and the statement's callbacks run on another thread, outside the lock.
            _ = _source.CancelAsync();
        }
    }

    /// <summary>Replaces a cancellation error with the statement timeout error, if the timeout caused it.</summary>
    public SqlException Explain(SqlException error)
    {
        lock (_gate)
        {
            return error.SqlState == SqlState.Cancelled && _cause == Cause.Timeout && _source.IsCancellationRequested
                ? new SqlException(error.SqlState, "canceling statement due to statement timeout") : error;
        }
    }
}
