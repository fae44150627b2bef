using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Cancels one source after the other when its time is over, in real time.</summary>
/// <remarks>Setting a timer costs a good part of a short call. So one that is set for an earlier moment stays as it is, and looks
/// what is due when it fires. Threads: its owner's, and the timer's.</remarks>
internal sealed class CancellationTimer : IDisposable
{
    /// <summary>A moment that does not come.</summary>
    public const long Never = long.MaxValue;

    private readonly Lock _gate = new();
    private ITimer? _timer;
    private CancellationTokenSource? _running;
    private long _dueAt = Never, _firesAt = Never;

    /// <summary>The moment at which a time limit that begins now is over; zero: there is no limit.</summary>
    public static long After(TimeSpan limit) => limit > TimeSpan.Zero ? After(limit, Stopwatch.GetTimestamp()) : Never;

    /// <summary>The same of a limit that began at a moment of <see cref="Stopwatch"/>.</summary>
    public static long After(TimeSpan limit, long begun) =>
        begun + (long)Math.Min(Math.Ceiling(limit.TotalSeconds * Stopwatch.Frequency), Never / 2);

    /// <summary>Cancels the source at that moment and not before, unless <see cref="Stop"/> comes first.</summary>
    public void Start(CancellationTokenSource source, long dueAt)
    {
        lock (_gate)
        {
            (_running, _dueAt) = (source, dueAt);
            if (dueAt < _firesAt)
                SetTimerLocked();
        }
    }

    /// <returns>False: too late; the source is cancelled, or is about to be.</returns>
    public bool Stop()
    {
        bool isInTime = Interlocked.Exchange(ref _running, null) is not null;

        // A timer that stays set would keep a plug-in loaded until it fires.
        if (LoadContext.IsCollectible)
            Dispose();
        return isInTime;
    }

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
        _firesAt = _dueAt;
        double milliseconds = Math.Ceiling(Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), _dueAt).TotalMilliseconds);
        (_timer ??= CreateTimer()).Change(TimeSpan.FromMilliseconds(Math.Clamp(milliseconds, 1, int.MaxValue)), Timeout.InfiniteTimeSpan);
    }

    // The timer outlives the call that needs it first, and must not keep that call's context.
    private ITimer CreateTimer()
    {
        using AsyncFlowControl flow = ExecutionContext.SuppressFlow();
        return TimeProvider.System.CreateTimer(
            static timer => ((CancellationTimer)timer!).Fire(), this, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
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

        over?.Cancel();
    }
}
