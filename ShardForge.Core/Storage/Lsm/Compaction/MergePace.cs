using System.Diagnostics;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Lets the merges of a node make way for callers who wait for a processor, as long as none of its engines is behind.</summary>
/// <remarks>A merge that is due may as well be done in the next lull, or together with what comes meanwhile. It still gets a fifth of
/// its thread's time, so it ends under any load. Real time by <see cref="Stopwatch"/>, as <see cref="RateLimit"/>. Safe for concurrent
/// use.</remarks>
/// <param name="doCallersWait">Whether work is queued that no thread has taken.</param>
internal sealed class MergePace(Func<bool> doCallersWait)
{
    private const int PausesOfTurnMax = 4;

    private static readonly TimeSpan s_turn = TimeSpan.FromMilliseconds(5);

    private int _behindCount;

    public bool IsAnyBehind => Volatile.Read(ref _behindCount) > 0;

    private bool MayPause => !IsAnyBehind && doCallersWait();

    /// <summary>An engine has fallen behind, or has caught up again.</summary>
    public void NoteBehind(bool isBehind) => Interlocked.Add(ref _behindCount, isBehind ? 1 : -1);

    /// <summary>What one merge calls now and then. It pauses after each turn of work, on the merge's own thread.</summary>
    /// <param name="meanwhile">Called each time, and between pauses.</param>
    /// <param name="stop">Ends a pause.</param>
    public Action CreateYield(Action meanwhile, CancellationToken stop)
    {
        long resumed = Stopwatch.GetTimestamp();
        return () =>
        {
            meanwhile();
            if (Stopwatch.GetElapsedTime(resumed) < s_turn)
                return;
            for (int i = 0; i < PausesOfTurnMax && MayPause && !stop.WaitHandle.WaitOne(s_turn); i++)
                meanwhile();
            resumed = Stopwatch.GetTimestamp();
        };
    }
}
