using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// Time slicing for work that never waits: tells it when its time slice is used up, so that it calls <see cref="Yield"/>.
/// </summary>
/// <remarks>
/// The number of steps between clock reads doubles from the start of each slice, so cheap steps rarely read the clock and expensive ones
/// are noticed soon. The first step of a slice is always allowed. Not thread-safe.
/// </remarks>
/// <param name="unwatchedSteps">The number of steps before the first clock read, so that short work never reads it.</param>
internal struct TimeSlice(int unwatchedSteps)
{
    private const int StepsBetweenLooksMax = 64;

    private static readonly TimeSpan s_slice = TimeSpan.FromMilliseconds(10), s_sharedSlice = TimeSpan.FromMilliseconds(1);

    private int _stepsLeft = unwatchedSteps, _stepsBetweenLooks = unwatchedSteps;
    private long _begun;
    private TimeSpan _used;

    /// <summary>Counts steps and returns true if the slice is over. The next call starts a new slice.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool IsOver(int steps = 1) => (_stepsLeft -= steps) <= 0 && Look();

    /// <summary>Yields the thread after a slice. Work that has had several goes on as <see cref="LongWork"/> of the given owner.</summary>
    public readonly ThreadPoolYield Yield(long owner = LongWork.Background) =>
        _used >= LongWork.ShortMax && LongWork.CurrentOwner is null ? ThreadPoolYield.AsLongWork(owner) : ThreadPoolYield.AsBefore();

    /// <summary>Counts a step, and yields if the slice is over.</summary>
    public ThreadPoolYield YieldIfOver(long owner = LongWork.Background) => IsOver() ? Yield(owner) : default;

    private bool Look()
    {
        long now = Stopwatch.GetTimestamp();
        if (_begun == 0)
            _begun = now;
        TimeSpan passed = Stopwatch.GetElapsedTime(_begun, now);

        // Long work gets a shorter slice while other work is queued. Another caller's commit passes through the thread pool several
        // times, and each time it may have to wait for one slice of every long-running task.
        bool isInTheWay = passed >= s_sharedSlice && (EventLoop.Current is not null || LongWork.OfProcess.HasBacklog
            || (_used > TimeSpan.Zero && ThreadPool.PendingWorkItemCount > 0));
        if (passed < s_slice && !isInTheWay)
        {
            _stepsLeft = _stepsBetweenLooks = Math.Clamp(2 * _stepsBetweenLooks, 1, StepsBetweenLooksMax);
            return false;
        }

        // The time may include a wait, so one slice does not make the work long.
        _used += passed < s_slice / 2 ? passed : s_slice / 2;
        (_begun, _stepsLeft, _stepsBetweenLooks) = (0, 0, 0);
        return true;
    }
}
