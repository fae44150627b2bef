using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Pauses a node's flushes and compactions while foreground work needs their CPUs.</summary>
/// <remarks>
/// While short requests arrive, flushes and compactions together leave a CPU free (<see cref="LongWork"/>). A due compaction can usually
/// wait for the next lull, so it also makes way for long statements and queued work, unless an engine has fallen behind. A throttled job
/// still gets a fifth of its thread's time, so it finishes under any load. Uses real time (<see cref="Stopwatch"/>), like
/// <see cref="LsmShared.RateLimit"/>. Thread-safe.
/// </remarks>
/// <param name="cpus">Divides the CPUs of the process. It counts the workers that run a job.</param>
/// <param name="doCallersWait">Returns whether foreground work is queued that no thread has taken.</param>
internal sealed class CompactionThrottle(LongWork cpus, Func<bool> doCallersWait)
{
    private const int PausesPerSliceMax = 4;

    private static readonly TimeSpan s_slice = TimeSpan.FromMilliseconds(5);

    private int _behindCount;

    public bool IsAnyBehind => Volatile.Read(ref _behindCount) > 0;

    /// <summary>An engine has fallen behind, or has caught up again.</summary>
    public void NoteBehind(bool isBehind) => Interlocked.Add(ref _behindCount, isBehind ? 1 : -1);

    /// <summary>
    /// Creates the yield callback that a compaction calls periodically. After each time slice, the callback may pause the compaction's
    /// thread.
    /// </summary>
    /// <param name="meanwhile">Called on every yield, and between pauses.</param>
    /// <param name="stop">Ends a pause.</param>
    public Action CreateYield(Action meanwhile, CancellationToken stop) => CreateYield(
        () => cpus.IsCrowded(countsSlices: !IsAnyBehind) || (!IsAnyBehind && doCallersWait()), meanwhile, stop);

    /// <summary>Creates the yield callback of a flush.</summary>
    /// <param name="canWait">Returns whether writers have room for another memtable.</param>
    /// <param name="stop">Ends a pause.</param>
    public Action CreateFlushYield(Func<bool> canWait, CancellationToken stop) =>
        CreateYield(() => cpus.IsCrowded(countsSlices: false) && canWait(), meanwhile: null, stop);

    private Action CreateYield(Func<bool> mayPause, Action? meanwhile, CancellationToken stop)
    {
        long resumed = Stopwatch.GetTimestamp();
        return () =>
        {
            meanwhile?.Invoke();
            if (Stopwatch.GetElapsedTime(resumed) < s_slice)
                return;
            for (int i = 0; i < PausesPerSliceMax && mayPause() && Pause(stop); i++)
                meanwhile?.Invoke();
            resumed = Stopwatch.GetTimestamp();
        };
    }

    // A paused thread does not count, or all threads would pause for each other.
    private bool Pause(CancellationToken stop)
    {
        cpus.CountThreads(-1);
        try
        {
            return !stop.WaitHandle.WaitOne(s_slice);
        }
        finally
        {
            cpus.CountThreads(1);
        }
    }
}
