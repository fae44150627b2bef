using ShardForge.Metadata.Timestamps;

namespace ShardForge.Metadata.History;

/// <summary>Computes the start of the history window, counting only the time in which the cluster was running.</summary>
/// <remarks>
/// Suppose that the cluster stops at 18:00 and restarts at 08:00. At 08:04, a 10-minute window reaches back to 17:54, so a change feed
/// consumer loses none of its time to the outage. Downtime shows as a gap between the oracle's persisted windows, because a running node
/// requests a timestamp every ten seconds. Each metadata replica knows the gaps in the part of the log that it has replayed. A single idle
/// node requests none, and notes in memory that it runs. After its restart that time counts as downtime, which only keeps more history.
/// <para>The oracle's lock guards this class.</para>
/// </remarks>
internal sealed class HistoryAge
{
    /// <summary>The shortest gap that counts as downtime. A shorter one, such as a failover, counts as running time.</summary>
    private const long GapMillisecondsMin = 60_000;

    /// <summary>
    /// The most gaps remembered, far more than the restarts in a normal history window. A forgotten gap counts as running time.
    /// </summary>
    private const int GapsMax = 64;

    private readonly Queue<(long Begin, long End)> _gaps = new();
    private long _runningAt;

    /// <summary>Records a gap if the oracle's newly persisted window is far after the previous one.</summary>
    public void NoteWindow(Timestamp before, Timestamp after) => NoteGap(before, after, TimestampOracle.WindowMilliseconds);

    /// <summary>Records that the cluster is running at <paramref name="now"/>, although no window may reach that far.</summary>
    public void NoteRunning(Timestamp window, Timestamp now)
    {
        NoteGap(window, now, aheadMilliseconds: 0);
        _runningAt = now.Milliseconds;
    }

    /// <summary>The timestamp that lies <paramref name="span"/> of running time before <paramref name="now"/>.</summary>
    public Timestamp Before(Timestamp now, TimeSpan span)
    {
        long at = now.Milliseconds, left = (long)span.TotalMilliseconds;
        foreach ((long begin, long end) in _gaps.Reverse())
        {
            long run = Math.Max(0, at - end);
            if (left <= run)
                break;
            left -= run;
            at = begin;
        }

        return new((ulong)Math.Max(0, at - left) << Timestamp.CounterBits);
    }

    private void NoteGap(Timestamp window, Timestamp next, int aheadMilliseconds)
    {
        long begin = Math.Max(window.Milliseconds, _runningAt);
        if (window.IsZero || next.Milliseconds - begin < GapMillisecondsMin)
            return;
        if (_gaps.Count == GapsMax)
            _gaps.Dequeue();
        _gaps.Enqueue((begin, next.Milliseconds - aheadMilliseconds));
    }
}
