namespace ShardForge.Consensus.Entries;

/// <summary>
/// Decides how much the writers are slowed for one follower that has returned and is catching up (R243). The class has no lock, clock or
/// I/O, and is called once for each interval of about a second.
/// </summary>
/// <remarks>
/// Writers of 40 MB/s and a follower that takes 30 MB/s never meet. The pause grows by a step in each interval, until at two steps the
/// writers make 28 MB/s and at three 22 MB/s. A follower that takes 10 MB/s could not gain at any permitted pause, and gets none. Neither
/// does one that has fallen behind while it was present, because that one is slow, and would set the pace for ever.
/// </remarks>
internal sealed class CatchUpPace
{
    /// <summary>The share of the time in which writes are held, in percent. Writers keep more than half of their time.</summary>
    public const int PausePercentMax = 45;

    private const int StepPercent = 15;

    /// <summary>A follower that has lost ground at the longest pause for this many intervals counts as slow.</summary>
    private const int LossesMax = 5;

    /// <summary>A follower has caught up after this many level intervals, because its apply backlog may still be growing before.</summary>
    private const int LevelIntervalsMin = 10;

    private bool _isReturning = true;
    private int _losses, _levelIntervals;

    public int PausePercent { get; private set; }

    /// <summary>Takes the follower's condition in the last interval, and updates <see cref="PausePercent"/>.</summary>
    /// <param name="condition">The follower's condition.</param>
    /// <param name="writtenBytes">The bytes of entries that the group has committed.</param>
    /// <param name="takenBytes">The bytes of entries that the follower has taken.</param>
    public void Review(FollowerCondition condition, long writtenBytes, long takenBytes)
    {
        _levelIntervals = condition == FollowerCondition.Level ? _levelIntervals + 1 : 0;
        if (condition == FollowerCondition.Absent)
            (_isReturning, _losses) = (true, 0);
        else if (PausePercent == PausePercentMax)
            _losses = takenBytes > writtenBytes ? 0 : _losses + 1;
        if (_levelIntervals >= LevelIntervalsMin || _losses >= LossesMax)
            _isReturning = false;

        if (condition != FollowerCondition.Behind || !_isReturning || 3 * takenBytes <= writtenBytes)
            PausePercent = 0;
        else if (4 * takenBytes < 5 * writtenBytes)
            PausePercent = Math.Min(PausePercent + StepPercent, PausePercentMax);
        else if (takenBytes > 2 * writtenBytes)
            PausePercent = Math.Max(PausePercent - StepPercent, 0);
    }
}

/// <summary>What the leader has seen of a follower in one interval of <see cref="CatchUpPace"/>.</summary>
internal enum FollowerCondition
{
    /// <summary>The follower has not answered.</summary>
    Absent,

    /// <summary>The follower has a bad disk or link.</summary>
    Unsound,

    /// <summary>The follower lacks entries that were committed before the interval.</summary>
    Behind,

    Level,
}
