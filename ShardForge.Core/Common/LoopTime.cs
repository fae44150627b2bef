using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>The real time, with timers that fire on the <see cref="EventLoop"/>, or on the thread pool while there is no loop.</summary>
/// <remarks>
/// An idle node's cost is the number of times that it wakes a thread. So the timers of periodic jobs are rounded to common moments:
/// <code>
/// second       0     0.5    1     1.5    2     2.5    3
/// every 0.5 s  x      x     x      x     x      x     x
/// every 1 s    x            x            x            x       one wake-up serves a column
/// every 2 s    x                         x
/// </code>
/// A job's rounds begin a whole period apart, but the pause after a long round may be up to half a period shorter than asked for.
/// Whatever awaits such a timer resumes on the loop, so it must be the node's own background work, and never a call of the application.
/// </remarks>
internal sealed class LoopTime : TimeProvider
{
    private static readonly TimeSpan[] s_grids =
        [TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(1), TimeSpan.FromMilliseconds(500), TimeSpan.FromMilliseconds(250)];

    private static readonly LoopTime s_exact = new(isForJobs: false), s_jobs = new(isForJobs: true);

    private readonly bool _isForJobs;

    private LoopTime(bool isForJobs) => _isForJobs = isForJobs;

    /// <summary>The timers of periodic jobs. They are rounded, and fire on the thread pool while the loop is busy.</summary>
    public static TimeProvider Jobs => s_jobs;

    /// <summary>Returns <see cref="Jobs"/> in place of the system's clock. Any other clock keeps its own timers.</summary>
    public static TimeProvider ForJobs(TimeProvider time) => Choose(time, s_jobs);

    /// <summary>The same for short work, such as heartbeats, whose timers are not rounded and always fire on the loop.</summary>
    public static TimeProvider Exact(TimeProvider time) => Choose(time, s_exact);

    /// <summary>Waits for the next round of a periodic job.</summary>
    public static Task NextRoundAsync(TimeSpan period, CancellationToken cancellationToken) =>
        Task.Delay(period, s_jobs, cancellationToken);

    /// <summary>Waits for the next round of a periodic job, or until it is woken or cancelled. The task never fails.</summary>
    public static async Task NextRoundAsync(TimeSpan period, Task woken, CancellationToken cancellationToken)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task due = NextRoundAsync(period, end.Token);
        if (await Task.WhenAny(woken, due).ConfigureAwait(false) != due)
            await end.CancelAsync().ConfigureAwait(false);
    }

    /// <summary>Returns the <see cref="Stopwatch"/> time of the common moment that is nearest to the end of a pause.</summary>
    public static long Round(long now, TimeSpan pause)
    {
        long dueAt = CancellationTimer.After(pause, now);
        foreach (TimeSpan grid in s_grids)
        {
            long step = CancellationTimer.After(grid, begun: 0);
            if (pause >= grid && (pause.Ticks % grid.Ticks == 0 || grid == s_grids[^1]))
                return (dueAt + (step / 2)) / step * step;
        }

        return dueAt;
    }

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        SharedTimer timer = new(callback, state, _isForJobs);
        timer.Change(dueTime, period);
        return timer;
    }

    private static TimeProvider Choose(TimeProvider time, LoopTime onLoop) =>
        time == System ? onLoop : (time as IHoldsTimers)?.Over(onLoop) ?? time;

    /// <summary>A timer that chooses between the loop and a system timer each time that it is set.</summary>
    private sealed class SharedTimer : ITimer
    {
        private readonly Lock _gate = new();
        private readonly TimerCallback _callback;
        private readonly object? _state;
        private readonly LoopTimer _onLoop;
        private ITimer? _onPool;
        private TimeSpan _period;
        private long _dueAt = CancellationTimer.Never;
        private bool _isDisposed;

        public SharedTimer(TimerCallback callback, object? state, bool isForJobs) =>
            (_callback, _state, _onLoop) = (callback, state, new LoopTimer(Fire, mayBeLong: isForJobs));

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            lock (_gate)
            {
                if (_isDisposed)
                    return false;
                _period = period;
                SetLocked(dueTime < TimeSpan.Zero ? CancellationTimer.Never : After(Stopwatch.GetTimestamp(), dueTime));
                return true;
            }
        }

        public void Dispose()
        {
            lock (_gate)
            {
                (_isDisposed, _dueAt) = (true, CancellationTimer.Never);
                _onLoop.Stop();
                _onPool?.Dispose();
            }
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }

        private long After(long begun, TimeSpan pause) => _onLoop.MayBeLong ? Round(begun, pause) : CancellationTimer.After(pause, begun);

        // A periodic timer that could not be set would never fire again.
        private void SetLocked(long dueAt)
        {
            _dueAt = dueAt;
            FullHeap.Retry(this, static timer => timer.StartLocked(timer._dueAt));
        }

        private void StartLocked(long dueAt)
        {
            bool isWanted = dueAt != CancellationTimer.Never;
            if (_onLoop.TryStartAt(dueAt, isWanted ? EventLoop.Main : null) || !isWanted)
            {
                _onPool?.Dispose();
                _onPool = null;
                return;
            }

            double milliseconds = Math.Ceiling(Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), dueAt).TotalMilliseconds);
            TimeSpan delay = TimeSpan.FromMilliseconds(Math.Clamp(milliseconds, 1, int.MaxValue));
            using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
            _onPool ??= LastResort.NewTimer(System, _onLoop.Execute, Timeout.InfiniteTimeSpan);
            _onPool.Change(delay, Timeout.InfiniteTimeSpan);
        }

        private void Fire()
        {
            lock (_gate)
            {
                long now = Stopwatch.GetTimestamp();
                if (now < _dueAt)
                {
                    SetLocked(_dueAt);
                    return;
                }

                // Rounds that were missed are not made up for.
                bool isLate = Stopwatch.GetElapsedTime(_dueAt, now) > _period / 2;
                SetLocked(_period > TimeSpan.Zero ? After(isLate ? now : _dueAt, _period) : CancellationTimer.Never);
            }

            _callback(_state);
        }
    }
}
