using ShardForge.Metadata.Timestamps;

namespace ShardForge.Metadata.History;

/// <summary>Finds the timestamp below which old versions may be removed. The history window counts only the time in which the cluster
/// ran.</summary>
/// <remarks><code>
/// timestamps  ... evening | (off for the night: nobody took one) | morning ... now
///                     ▲                                            └ 4 minutes ┘
///                     └ 10 minutes of history reach to 6 minutes before the evening's last
/// </code>
/// So a consumer of the change feed that stopped in the evening has as long to read on as without the night. A gap shows in the persisted
/// windows of the oracle, since each running node asks for a timestamp every ten seconds, and the window follows. Every replica of the
/// metadata group knows the gaps as far back as it replays the group's log.
/// <para>Threads: one at a time (the oracle's lock).</para></remarks>
internal sealed class HistoryAge
{
    /// <summary>A shorter gap counts as time in which the cluster ran: a change of leaders, say.</summary>
    private const long GapMillisecondsMin = 60_000;

    /// <summary>Far above how often a cluster is stopped within a history window. Over it the oldest gap is forgotten, and counts as time
    /// in which the cluster ran.</summary>
    private const int GapsMax = 64;

    private readonly Queue<(long Begin, long End)> _gaps = new();

    /// <summary>The oracle has persisted a window after another one.</summary>
    public void NoteWindow(Timestamp before, Timestamp after)
    {
        if (before.IsZero || after.Milliseconds - before.Milliseconds < GapMillisecondsMin)
            return;
        if (_gaps.Count == GapsMax)
            _gaps.Dequeue();
        _gaps.Enqueue((before.Milliseconds, after.Milliseconds - TimestampOracle.WindowMilliseconds));
    }

    /// <summary>The timestamp that lies <paramref name="span"/> before <paramref name="now"/>, gaps not counted.</summary>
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
}
