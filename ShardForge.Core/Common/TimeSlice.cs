using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// Time slicing for work that never waits: tells it when its time slice is used up, so that it yields with a <see cref="ThreadPoolYield"/>.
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
    private bool _isLong;

    /// <summary>Counts steps and returns true if the slice is over. The next call starts a new slice.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool IsOver(int steps = 1) => (_stepsLeft -= steps) <= 0 && Look();

    private bool Look()
    {
        long now = Stopwatch.GetTimestamp();
        if (_begun == 0)
            _begun = now;
        TimeSpan passed = Stopwatch.GetElapsedTime(_begun, now);

        // Long work gets a shorter slice while other work is queued. Another caller's commit passes through the thread pool several
        // times, and each time it may have to wait for one slice of every long-running task.
        bool isInTheWay = passed >= s_sharedSlice && (EventLoop.Current is not null || (_isLong && ThreadPool.PendingWorkItemCount > 0));
        if (passed < s_slice && !isInTheWay)
        {
            _stepsLeft = _stepsBetweenLooks = Math.Clamp(2 * _stepsBetweenLooks, 1, StepsBetweenLooksMax);
            return false;
        }

        (_isLong, _begun, _stepsLeft, _stepsBetweenLooks) = (true, 0, 0, 0);
        return true;
    }
}
