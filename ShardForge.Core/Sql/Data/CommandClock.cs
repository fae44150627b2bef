namespace ShardForge.Sql;

/// <summary>Ends the command of a connection when its time is over.</summary>
/// <remarks>Setting a timer costs a good part of a short statement. So one that is set for an earlier moment stays as it is, and looks
/// what is due when it fires. Threads: the connection's, and the timer's.</remarks>
internal sealed class CommandClock : IDisposable
{
    private const long Never = long.MaxValue;

    private readonly Lock _gate = new();
    private ITimer? _timer;
    private CancellationTokenSource? _running;
    private long _dueAt = Never, _firesAt = Never;

    /// <summary>Real time: a test's clock may stand still.</summary>
    private static TimeProvider Time => TimeProvider.System;

    /// <summary>The moment at which a time limit that begins now is over; zero: there is no limit.</summary>
    public static long After(TimeSpan limit) =>
        limit > TimeSpan.Zero ? Time.GetTimestamp() + (long)(limit.TotalSeconds * Time.TimestampFrequency) : Never;

    /// <summary>Cancels the source at that moment, unless <see cref="Stop"/> comes before.</summary>
    public void Start(CancellationTokenSource source, long dueAt)
    {
        lock (_gate)
        {
            (_running, _dueAt) = (source, dueAt);
            if (dueAt < _firesAt)
                SetTimerLocked();
        }
    }

    public void Stop() => Volatile.Write(ref _running, null);

    public void Dispose()
    {
        lock (_gate)
        {
            _timer?.Dispose();
            (_timer, _running, _firesAt) = (null, null, Never);
        }
    }

    private void SetTimerLocked()
    {
        _timer ??= Time.CreateTimer(static clock => ((CommandClock)clock!).Fire(), this, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        _firesAt = _dueAt;
        double milliseconds = Math.Clamp(Time.GetElapsedTime(Time.GetTimestamp(), _dueAt).TotalMilliseconds, 1, int.MaxValue);
        _timer.Change(TimeSpan.FromMilliseconds(milliseconds), Timeout.InfiniteTimeSpan);
    }

    private void Fire()
    {
        CancellationTokenSource? over = null;
        lock (_gate)
        {
            _firesAt = Never;
            if (_dueAt <= Time.GetTimestamp())
                over = _running;
            else if (_running is not null && _dueAt != Never)
                SetTimerLocked();
        }

        over?.Cancel();
    }
}
