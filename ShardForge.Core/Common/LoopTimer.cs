using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Runs a callback after a few milliseconds on the <see cref="EventLoop"/>, for an owner that also has another timer.</summary>
/// <remarks>
/// An ordinary timer wakes the timer thread and a pool worker, which then spins. The callback must not throw, and must allow for being
/// called early or after its owner was disposed. Thread-safe.
/// </remarks>
internal sealed class LoopTimer(Action callback) : IThreadPoolWorkItem
{
    // The loop keeps the owner alive until the time is over.
    private static readonly TimeSpan s_delayMax = TimeSpan.FromMilliseconds(50);

    private long _dueAt;

    /// <summary>The <see cref="Stopwatch"/> time of the last start. The loop skips the times of earlier starts.</summary>
    public long DueAt => Volatile.Read(ref _dueAt);

    /// <summary>Starts the timer on the calling thread's loop, or else on the preferred one.</summary>
    /// <returns>False if there is no such loop or the delay is long, so that the owner must set its own timer.</returns>
    public bool TryStart(TimeSpan delay, EventLoop? preferred = null)
    {
        EventLoop? loop = delay <= s_delayMax ? EventLoop.Current ?? preferred : null;
        long dueAt = loop is null ? 0 : CancellationTimer.After(delay, Stopwatch.GetTimestamp());
        Volatile.Write(ref _dueAt, dueAt);
        return loop?.TrySchedule(this, dueAt) == true;
    }

    public void Execute() => callback();
}
