using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>A reusable real-time timer that cancels one token source at a time when its deadline passes.</summary>
/// <remarks>
/// Setting a timer is a large part of a short call's cost. A timer that is already set for an earlier time is therefore left alone, and
/// rechecks the deadline when it fires. Used by one owner at a time, concurrently with the timer callback.
/// </remarks>
internal sealed class CancellationTimer : IDisposable
{
    /// <summary>A due time that is never reached.</summary>
    public const long Never = long.MaxValue;

    private readonly Lock _gate = new();
    private readonly Action<object?> _cancel = Cancel;      // made now, because the heap may be full when the timer fires
    private ITimer? _timer;
    private LoopTimer? _onLoop;
    private CancellationTokenSource? _running;
    private long _dueAt = Never, _firesAt = Never;

    /// <summary>Returns the timestamp at which a time limit that starts now expires. A limit of zero never expires.</summary>
    public static long After(TimeSpan limit) => limit > TimeSpan.Zero ? After(limit, Stopwatch.GetTimestamp()) : Never;

    /// <summary>Returns the timestamp at which a time limit expires that started at a given <see cref="Stopwatch"/> timestamp.</summary>
    public static long After(TimeSpan limit, long begun) =>
        begun + (long)Math.Min(Math.Ceiling(limit.TotalSeconds * Stopwatch.Frequency), Never / 2);

    /// <summary>Cancels the source at the due time, and never earlier, unless <see cref="Stop"/> is called first.</summary>
    public void Start(CancellationTokenSource source, long dueAt)
    {
        lock (_gate)
        {
            (_running, _dueAt) = (source, dueAt);
            if (dueAt < _firesAt)
                SetTimerLocked();
        }
    }

    /// <returns>False if it is too late: the source has been cancelled or is about to be.</returns>
    public bool Stop()
    {
        bool isInTime = Interlocked.Exchange(ref _running, null) is not null;

        // A pending timer would keep a collectible load context (a plug-in) alive until it fires.
        if (LoadContext.IsCollectible)
            Dispose();
        return isInTime;
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _timer?.Dispose();
            _onLoop?.Stop();
            (_timer, _running, _firesAt) = (null, null, Never);
        }
    }

    private void SetTimerLocked()
    {
        double milliseconds = Math.Ceiling(Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), _dueAt).TotalMilliseconds);
        TimeSpan delay = TimeSpan.FromMilliseconds(Math.Clamp(milliseconds, 1, int.MaxValue));
        if (EventLoop.Current is null || !(_onLoop ??= NewLoopTimer()).TryStart(delay))
            (_timer ??= CreateTimer()).Change(delay, Timeout.InfiniteTimeSpan);
        _firesAt = _dueAt;
    }

    private LoopTimer NewLoopTimer()
    {
        Action fire = Fire;
        return new(() => FullHeap.Retry(fire));
    }

    // The timer outlives the call that creates it, so it must not capture that call's execution context.
    private ITimer CreateTimer()
    {
        using AsyncFlowControl flow = ExecutionContext.SuppressFlow();
        return LastResort.NewTimer(TimeProvider.System, Fire, Timeout.InfiniteTimeSpan, isRepeatable: true);
    }

    private void Fire()
    {
        CancellationTokenSource? over = null;
        lock (_gate)
        {
            _firesAt = Never;
            if (_dueAt <= Stopwatch.GetTimestamp())
                over = Interlocked.Exchange(ref _running, null);
            else if (_running is not null && _dueAt != Never)
                SetTimerLocked();
        }

        // The waiters may be the application's, which must not resume on the loop.
        if (over is not null && EventLoop.IsOwnThread)
            PoolWork.Queue(_cancel, over);
        else
            Cancel(over);
    }

    private static void Cancel(object? source)
    {
        try
        {
            ((CancellationTokenSource?)source)?.Cancel();
        }
        catch (Exception error) when (error is AggregateException or ObjectDisposedException)
        {
            // All callbacks have run. One of the application's may have thrown, which is no reason to stop the node.
        }
    }
}
