using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>A fast periodic timer on the <see cref="EventLoop"/>, which can tick early to share a wake-up with other work.</summary>
/// <remarks>It begins stopped. Ticks never overlap, and the callback must not throw. Thread-safe.</remarks>
internal sealed class Ticker : IThreadPoolWorkItem, IDisposable
{
    // After an early tick the timer waits a little longer, so that whoever has caused it comes first again.
    private const int LagDivisor = 30;

    private readonly Lock _gate = new();
    private readonly TimeProvider _time;
    private readonly Action<TimeSpan, TimeSpan> _tick;
    private readonly ITimer _timer;
    private TimeSpan _interval;     // zero while it is stopped
    private long _tickedAt;
    private bool _isTicking;
    private long _probedAt, _probeWaitTicks;

    /// <param name="time">The source of the timer.</param>
    /// <param name="tick">
    /// Gets the time since the last tick, of which a pause of the process counts as one interval, and the lateness of this tick or of
    /// the work that is waiting for the thread pool.
    /// </param>
    public Ticker(TimeProvider time, Action<TimeSpan, TimeSpan> tick)
    {
        (_time, _tick) = (LoopTime.Exact(time), tick);
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        _timer = _time.CreateTimer(
            static ticker => ((Ticker)ticker!).Tick(isEarly: false), this, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
    }

    /// <summary>Starts the ticks or changes their interval, or stops them if that is zero.</summary>
    /// <param name="choose">Returns the interval. It runs under the lock, so that the last of concurrent calls wins.</param>
    public void Review(Func<TimeSpan> choose)
    {
        lock (_gate)
        {
            TimeSpan interval = choose(), period = interval == TimeSpan.Zero ? Timeout.InfiniteTimeSpan : interval;
            if (interval == _interval)
                return;
            (_interval, _tickedAt) = (interval, _time.GetTimestamp());
            _timer.Change(period, period);
        }
    }

    /// <summary>Ticks now if at least half of the interval has passed, and counts the next interval from here.</summary>
    public void TickEarly() => Tick(isEarly: true);

    public void Dispose()
    {
        Review(static () => TimeSpan.Zero);
        _timer.Dispose();
    }

    void IThreadPoolWorkItem.Execute()
    {
        Volatile.Write(ref _probeWaitTicks, Stopwatch.GetElapsedTime(Volatile.Read(ref _probedAt)).Ticks);
        Volatile.Write(ref _probedAt, 0);
    }

    private void Tick(bool isEarly)
    {
        TimeSpan passed, interval;
        lock (_gate)
        {
            long now = _time.GetTimestamp();
            (passed, interval) = (_time.GetElapsedTime(_tickedAt, now), _interval);
            if (_isTicking || interval == TimeSpan.Zero || passed < interval / (isEarly ? 2 : 4))
                return;
            (_isTicking, _tickedAt) = (true, now);
            if (isEarly)
                _timer.Change(interval + (interval / LagDivisor), interval);
        }

        try
        {
            TimeSpan late = passed - interval, poolWait = MeasurePool();
            _tick(isEarly && passed < interval ? passed : interval, late > poolWait ? late : poolWait);
        }
        catch (OutOfMemoryException)
        {
            // The tick is lost like a late one, and the next does its work.
        }
        finally
        {
            lock (_gate)
                _isTicking = false;
        }
    }

    // Elections and long requests need the pool, whose queue a tick on the loop has not passed through.
    private TimeSpan MeasurePool()
    {
        bool isOnLoop = EventLoop.IsOwnThread, hasQueue = isOnLoop && ThreadPool.PendingWorkItemCount > 0;
        if (hasQueue || !isOnLoop)
            ThreadPoolMonitor.NoteWork();
        if (Volatile.Read(ref _probedAt) is not 0 and long probedAt)
            return Stopwatch.GetElapsedTime(probedAt);
        TimeSpan wait = new(Interlocked.Exchange(ref _probeWaitTicks, 0));
        if (hasQueue)
        {
            Volatile.Write(ref _probedAt, Stopwatch.GetTimestamp());
            PoolWork.Queue(this);
        }

        return wait;
    }
}
