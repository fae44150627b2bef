using System.Diagnostics;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// Throttles a node's compactions while foreground work waits for a CPU, unless an engine has fallen behind on compaction.
/// </summary>
/// <remarks>
/// A due compaction can usually wait for the next lull. A throttled compaction still gets a fifth of its thread's time, so it finishes
/// under any load. Uses real time (<see cref="Stopwatch"/>), like <see cref="RateLimit"/>. Thread-safe.
/// </remarks>
/// <param name="doCallersWait">Returns whether foreground work is queued that no thread has taken.</param>
internal sealed class CompactionThrottle(Func<bool> doCallersWait)
{
    private const int PausesPerSliceMax = 4;

    private static readonly TimeSpan s_slice = TimeSpan.FromMilliseconds(5);

    private int _behindCount;

    public bool IsAnyBehind => Volatile.Read(ref _behindCount) > 0;

    private bool MayPause => !IsAnyBehind && doCallersWait();

    /// <summary>An engine has fallen behind, or has caught up again.</summary>
    public void NoteBehind(bool isBehind) => Interlocked.Add(ref _behindCount, isBehind ? 1 : -1);

    /// <summary>
    /// Creates the yield callback that a compaction calls periodically. After each time slice, the callback may pause the compaction's
    /// thread.
    /// </summary>
    /// <param name="meanwhile">Called on every yield, and between pauses.</param>
    /// <param name="stop">Ends a pause.</param>
    public Action CreateYield(Action meanwhile, CancellationToken stop)
    {
        long resumed = Stopwatch.GetTimestamp();
        return () =>
        {
            meanwhile();
            if (Stopwatch.GetElapsedTime(resumed) < s_slice)
                return;
            for (int i = 0; i < PausesPerSliceMax && MayPause && !stop.WaitHandle.WaitOne(s_slice); i++)
                meanwhile();
            resumed = Stopwatch.GetTimestamp();
        };
    }
}
