using ShardForge.Common;

namespace ShardForge.Testing;

/// <summary>The switch that pauses one test node, and the source of the timers that stand still with it. Thread-safe.</summary>
/// <remarks>As in a stopped process, the clock goes on, and a timer that came due during the pause fires once at its end.</remarks>
internal sealed class ProcessPause : TimeProvider, IHoldsTimers
{
    private TaskCompletionSource? _pause;
    private int _count;

    /// <summary>The end of the current pause, or null if the node runs.</summary>
    public Task? Resumed => Volatile.Read(ref _pause)?.Task;

    /// <summary>The number of pauses that have begun.</summary>
    public int Count => Volatile.Read(ref _count);

    public void Begin()
    {
        Interlocked.Increment(ref _count);
        Interlocked.CompareExchange(ref _pause, new(TaskCreationOptions.RunContinuationsAsynchronously), null);
    }

    public void End() => Interlocked.Exchange(ref _pause, null)?.SetResult();

    /// <summary>Blocks the node's log thread while the node is paused. Other threads may be shared with the nodes that run.</summary>
    public void BlockLogThread()
    {
        if (Resumed is { } resumed && Thread.CurrentThread.Name?.StartsWith("shardforge-log ", StringComparison.Ordinal) == true)
            resumed.GetAwaiter().GetResult();
    }

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        new HeldTimer(this, System, callback, state, dueTime, period);

    public TimeProvider Over(TimeProvider timers) => new HeldTime(this, timers);

    private sealed class HeldTime(ProcessPause owner, TimeProvider timers) : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            new HeldTimer(owner, timers, callback, state, dueTime, period);
    }

    private sealed class HeldTimer : ITimer
    {
        private readonly ProcessPause _owner;
        private readonly TimerCallback _callback;
        private readonly object? _state;
        private readonly ITimer _timer;
        private int _isHeld;

        public HeldTimer(ProcessPause owner, TimeProvider timers, TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            (_owner, _callback, _state) = (owner, callback, state);
            _timer = timers.CreateTimer(static timer => ((HeldTimer)timer!).OnDue(), this, dueTime, period);
        }

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            Volatile.Write(ref _isHeld, 0);
            return _timer.Change(dueTime, period);
        }

        public void Dispose()
        {
            Volatile.Write(ref _isHeld, 0);
            _timer.Dispose();
        }

        public ValueTask DisposeAsync()
        {
            Volatile.Write(ref _isHeld, 0);
            return _timer.DisposeAsync();
        }

        private void OnDue()
        {
            if (_owner.Resumed is not { } resumed)
                _callback(_state);
            else if (Interlocked.Exchange(ref _isHeld, 1) == 0)
                _ = FireAfterAsync(resumed);
        }

        private async Task FireAfterAsync(Task resumed)
        {
            await resumed.ConfigureAwait(false);
            if (Interlocked.Exchange(ref _isHeld, 0) == 1)
                OnDue();
        }
    }
}
