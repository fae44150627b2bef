using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Backup.Produce;

/// <summary>Computes a backup's pauses, to respect its byte rate and to leave CPU time for other work in the process.</summary>
/// <remarks>
/// A byte rate alone does not bound CPU use: on a small machine the default rate takes half of the CPUs. So while other work runs, the
/// backup takes 4% of the CPUs, which costs that work about 8%. Otherwise it runs at its full rate. Other work is detected as CPU use
/// during the pauses, so the backup pauses briefly even below its rate.
/// <para>The class does no waiting itself, uses real time, and is not thread-safe.</para>
/// </remarks>
/// <param name="bytesPerSecond">The rate limit, or null to run without any pauses.</param>
/// <param name="processors">The number of CPUs available to the process.</param>
internal sealed class BackupPace(long? bytesPerSecond, int processors)
{
    private const double Share = 1.0 / 25, OthersMin = 0.25, PausedMin = 0.05;

    // The CPU seconds used per second of the caller's work. Read-ahead and uploads run on other threads, also during the pauses.
    private const double ThreadsMean = 2.4;

    // Shorter pauses are accumulated, because timers are not that precise.
    private static readonly TimeSpan s_pauseMin = TimeSpan.FromMilliseconds(5), s_window = TimeSpan.FromMilliseconds(15);

    private readonly RateLimiter _rate = new(bytesPerSecond);
    private long _resumed;
    private TimeSpan _usedBefore, _paused, _usedInPauses, _owed;
    private bool _isBesideOthers = true;    // Assumed until it has been measured.

    /// <summary>
    /// Called at the start and after each pause. <paramref name="now"/> is a <see cref="Stopwatch"/> timestamp, and <paramref name="used"/>
    /// is the process's total CPU time.
    /// </summary>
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

    /// <summary>
    /// Returns how long to pause after reading <paramref name="bytes"/>. <paramref name="now"/> is a <see cref="Stopwatch"/> timestamp, and
    /// <paramref name="used"/> is the process's total CPU time.
    /// </summary>
    public TimeSpan Take(int bytes, long now, TimeSpan used)
    {
        TimeSpan forRate = _rate.Take(bytes, now);
        if (bytesPerSecond is null)
            return forRate;

        // Time spent waiting for a remote replica or for the store does not count as work.
        TimeSpan worked = Stopwatch.GetElapsedTime(_resumed, now);
        worked = worked < used - _usedBefore ? worked : used - _usedBefore;
        (_resumed, _usedBefore) = (now, used);

        // The time is capped, because other work's CPU use would make a long wait look like the backup's own work.
        worked = worked < s_window ? worked : s_window;
        _owed += worked * Math.Max(PausedMin, _isBesideOthers ? (ThreadsMean / (Share * processors)) - 1 : 0);
        if (_owed < s_pauseMin && forRate <= TimeSpan.Zero)
            return TimeSpan.Zero;
        TimeSpan pause = _owed > forRate ? _owed : forRate;
        _owed = TimeSpan.Zero;
        return pause;
    }
}
