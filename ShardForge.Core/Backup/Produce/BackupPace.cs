using System.Diagnostics;
using ShardForge.Consensus;

namespace ShardForge.Backup.Produce;

/// <summary>Says how long a backup pauses: for its rate in bytes, and for those who use the process meanwhile.</summary>
/// <remarks>
/// A rate of bytes alone says little about processors: on a small machine the default rate takes half of them. So while others work, the
/// backup takes a sixteenth; where it is alone, all that its rate allows. Others work where the process has used more than the backup can have
/// used by itself.
/// <para>Decides only, in real time. One caller.</para></remarks>
/// <param name="bytesPerSecond">Null: as fast as it goes, whoever works beside it.</param>
/// <param name="processors">Of the process.</param>
internal sealed class BackupPace(long? bytesPerSecond, int processors)
{
    private const double Share = 1.0 / 16, OthersMin = 0.1;

    // One thread reads, one makes tables, one sends them; they hardly ever work all at once.
    private const double ThreadsMean = 1.4, ThreadsMax = 1.8;

    // Shorter ones are put together: a timer is not that exact.
    private static readonly TimeSpan s_pauseMin = TimeSpan.FromMilliseconds(5), s_window = TimeSpan.FromMilliseconds(100);

    private readonly TransferPace _rate = new(bytesPerSecond);
    private long _resumed, _windowBegun;
    private TimeSpan _usedBefore, _usedBeforeWindow, _worked, _owed;
    private bool _isBesideOthers = true;    // until it is known

    /// <summary>The backup begins, or goes on after a pause.</summary>
    /// <param name="now">As <see cref="Stopwatch"/> counts.</param>
    /// <param name="used">Processor time of the process so far.</param>
    public void Resume(long now, TimeSpan used)
    {
        if (_windowBegun == 0)
            (_windowBegun, _usedBeforeWindow) = (now, used);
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
        Resume(now, used);
        _worked += worked;
        if (Stopwatch.GetElapsedTime(_windowBegun, now) is var window && window >= s_window)
        {
            _isBesideOthers = used - _usedBeforeWindow - (ThreadsMax * _worked) > OthersMin * window;
            (_windowBegun, _usedBeforeWindow, _worked) = (now, used, TimeSpan.Zero);
        }

        double free = Share * processors / ThreadsMean;
        _owed = _isBesideOthers && free < 1 ? _owed + (worked * ((1 / free) - 1)) : TimeSpan.Zero;
        if (_owed < s_pauseMin || _owed < forRate)
            return forRate;
        TimeSpan pause = _owed;
        _owed = TimeSpan.Zero;
        return pause;
    }
}
