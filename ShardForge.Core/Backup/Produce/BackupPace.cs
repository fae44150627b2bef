using System.Diagnostics;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Backup.Produce;

/// <summary>Says how long a backup pauses: for its rate in bytes, and for those who use the process meanwhile.</summary>
/// <remarks>
/// A rate of bytes alone says little about processors: on a small machine the default rate takes half of them. So while others work, the
/// backup takes a twenty-fifth, which costs them about twice that; where it is alone, all that its rate allows. Others work where the
/// process uses processors during the backup's pauses; so that it notices them, it pauses a little even below its rate.
/// <para>Decides only, in real time. One caller.</para></remarks>
/// <param name="bytesPerSecond">Null: as fast as it goes, whoever works beside it.</param>
/// <param name="processors">Of the process.</param>
internal sealed class BackupPace(long? bytesPerSecond, int processors)
{
    private const double Share = 1.0 / 25, OthersMin = 0.25, PausedMin = 0.05;

    // Processor time for each second in which the caller makes tables: pages are read ahead and tables are sent, also during the pauses.
    private const double ThreadsMean = 2.4;

    // Shorter ones are put together: a timer is not that exact.
    private static readonly TimeSpan s_pauseMin = TimeSpan.FromMilliseconds(5), s_window = TimeSpan.FromMilliseconds(15);

    private readonly TransferPace _rate = new(bytesPerSecond);
    private long _resumed;
    private TimeSpan _usedBefore, _paused, _usedInPauses, _owed;
    private bool _isBesideOthers = true;    // until it is known

    /// <summary>The backup begins, or goes on after a pause.</summary>
    /// <param name="now">As <see cref="Stopwatch"/> counts.</param>
    /// <param name="used">Processor time of the process so far.</param>
    public void Resume(long now, TimeSpan used)
    {
        if (_resumed != 0)
        {
            _paused += Stopwatch.GetElapsedTime(_resumed, now);
            _usedInPauses += used - _usedBefore;
        }

        if (_paused >= s_window)
        {
            _isBesideOthers = _usedInPauses > OthersMin * _paused;
            _paused = _usedInPauses = TimeSpan.Zero;
        }

        (_resumed, _usedBefore) = (now, used);
    }

    /// <summary>How long to wait before more is read.</summary>
    /// <param name="bytes">Read since the call before.</param>
    /// <param name="now">As <see cref="Stopwatch"/> counts.</param>
    /// <param name="used">Processor time of the process so far.</param>
    public TimeSpan Take(int bytes, long now, TimeSpan used)
    {
        TimeSpan forRate = _rate.Take(bytes, now);
        if (bytesPerSecond is null)
            return forRate;

        // What it waits for, a replica on another node or a store, is no work.
        TimeSpan worked = Stopwatch.GetElapsedTime(_resumed, now);
        worked = worked < used - _usedBefore ? worked : used - _usedBefore;
        (_resumed, _usedBefore) = (now, used);

        // Beside others, a long wait looks like work.
        worked = worked < s_window ? worked : s_window;
        _owed += worked * Math.Max(PausedMin, _isBesideOthers ? (ThreadsMean / (Share * processors)) - 1 : 0);
        if (_owed < s_pauseMin && forRate <= TimeSpan.Zero)
            return TimeSpan.Zero;
        TimeSpan pause = _owed > forRate ? _owed : forRate;
        _owed = TimeSpan.Zero;
        return pause;
    }
}
