using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Runs a callback on the <see cref="EventLoop"/> after a delay, for an owner that also has another timer.</summary>
/// <remarks>
/// An ordinary timer wakes the timer thread and a pool worker, which then spins. The callback must not throw, and must allow for being
/// called early, which happens when the loop ends, or after <see cref="Stop"/>. Thread-safe.
/// </remarks>
/// <param name="callback">The work.</param>
/// <param name="mayBeLong">Whether the work goes to the thread pool while the loop is busy, so that no request waits for it.</param>
internal sealed class LoopTimer(Action callback, bool mayBeLong = false) : IThreadPoolWorkItem
{
    private Start? _start;

    public bool MayBeLong => mayBeLong;

    /// <summary>Starts the timer on the calling thread's loop, or else on the preferred one. This ends an earlier start.</summary>
    /// <returns>False if there is no such loop, so that the owner must set its own timer.</returns>
    public bool TryStart(TimeSpan delay, EventLoop? preferred = null) =>
        TryStartAt(CancellationTimer.After(delay, Stopwatch.GetTimestamp()), EventLoop.Current ?? preferred);

    /// <summary>The same for a <see cref="Stopwatch"/> time and a given loop.</summary>
    /// <exception cref="OutOfMemoryException">The timer is not started, and an earlier start may have ended.</exception>
    public bool TryStartAt(long dueAt, EventLoop? loop)
    {
        Start? start = loop is null ? null : new(this, loop, dueAt);
        if (Interlocked.Exchange(ref _start, start) is { } earlier)
            earlier.Loop.Unschedule(earlier);
        return start?.Loop.TrySchedule(start) == true;
    }

    public void Stop() => TryStartAt(0, loop: null);

    public void Execute() => callback();

    /// <summary>One start of a timer. Starts are ordered by their time, and then by the number that the loop gives them.</summary>
    internal sealed class Start(LoopTimer timer, EventLoop loop, long dueAt)
    {
        public static IComparer<Start> Order { get; } =
            Comparer<Start>.Create(static (a, b) => a.DueAt != b.DueAt ? a.DueAt.CompareTo(b.DueAt) : a.Number.CompareTo(b.Number));

        public LoopTimer Timer => timer;

        public EventLoop Loop => loop;

        public long DueAt => dueAt;

        public long Number { get; set; }
    }
}
