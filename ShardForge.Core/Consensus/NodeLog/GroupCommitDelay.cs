namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// The group commit delay: decides whether the log thread waits for more records before it writes, and whether it spins for the next one.
/// </summary>
/// <remarks>
/// An fsync costs tens of microseconds of CPU regardless of its size, and the wake-ups and responses after it cost as much again. With
/// several fast writers, a short pause gives fewer and larger batches, whose responses are sent together. There is no pause when:
/// <list type="bullet">
/// <item>records come from a single writer (<see cref="BatchMin"/>), or too slowly (<see cref="GainMin"/>);</item>
/// <item>the batch is already large (<see cref="FullCount"/>);</item>
/// <item>an fsync is cheaper than the pause.</item>
/// </list> The pause lasts one to two fsyncs, within fixed bounds, so a slow disk or CPU does fewer of them. Rates are moving averages over
/// about eight batches. If pausing slows the writers down, their rate falls and the pauses end.
/// <para>A single writer that sends its next record at once would have to wake the thread each time, which adds a sixth to a fast fsync. So
/// the thread stays awake for it, for at most the duration of one fsync.</para>
/// <para>The class has no clock and does no I/O. Only the log thread uses it.</para>
/// </remarks>
/// <param name="pause">The shortest pause, or zero to never pause.</param>
/// <param name="ticksPerSecond">The resolution of the times passed to <see cref="Note"/>.</param>
internal sealed class GroupCommitDelay(TimeSpan pause, long ticksPerSecond)
{
    /// <summary>The longest pause, as a multiple of the shortest.</summary>
    private const int LongestPause = 8;

    /// <summary>The longest pause, as a multiple of the fsync time.</summary>
    private const double FlushesMax = 2;

    /// <summary>The mean batch size that indicates more than one writer.</summary>
    private const double BatchMin = 1.25;

    /// <summary>The records that a pause must be expected to gain. A real sleep lasts about 50% longer than requested.</summary>
    private const double GainMin = 0.4;

    /// <summary>The batch size at which the cost of an fsync for each record is small enough.</summary>
    private const int FullCount = 24;

    /// <summary>Idle gaps are capped at this many shortest pauses, so that one does not distort the averages for long.</summary>
    private const double LullPauses = 64;

    /// <summary>The longest time to stay awake, in shortest pauses. Beyond that, a wake-up is a small part of the writer's time.</summary>
    private const int LongestAwake = 2;

    /// <summary>The longest wait for returning writers, in fsyncs. Slower writers do better to work during the others' fsync.</summary>
    private const double PatienceInFlushes = 0.5;

    /// <summary>
    /// The longest wait for returning writers, in shortest pauses. A writer that takes longer is not writing in a tight loop.
    /// </summary>
    private const int LongestPatience = 20;

    /// <summary>The weight of the latest batch in the moving averages.</summary>
    private const double Weight = 1 / 8.0;

    private readonly double _shortestTicks = pause.TotalSeconds * ticksPerSecond;
    private double _records = 1, _flushTicks, _ticks = pause.TotalSeconds * ticksPerSecond * LullPauses;
    private double _promptShare;        // the share of batches that began within AwakeTicks of the one before
    private double _usualTicks;         // the usual fsync time: falls at once and rises slowly, to ignore outliers
    private long _lastEnd;

    /// <summary>How long to wait for more records.</summary>
    public TimeSpan Pause => TimeSpan.FromSeconds(PauseTicks / ticksPerSecond);

    private double PauseTicks =>
        Math.Clamp(_flushTicks * Math.Clamp(RecordsInFlush, 1, FlushesMax), _shortestTicks, LongestPause * _shortestTicks);

    /// <summary>How long to stay awake after a batch if no record is waiting. Usually zero.</summary>
    public TimeSpan Awake => _records < BatchMin && _promptShare > 0.5 ? TimeSpan.FromSeconds(AwakeTicks / ticksPerSecond) : default;

    /// <summary>How long to wait for <see cref="ReturningWriters"/>, or zero if an fsync is too cheap to be worth it.</summary>
    public TimeSpan Patience => 2 * _usualTicks < _shortestTicks ? default
        : TimeSpan.FromSeconds(Math.Min(PatienceInFlushes * _usualTicks, LongestPatience * _shortestTicks) / ticksPerSecond);

    private double AwakeTicks => Math.Min(_flushTicks, LongestAwake * _shortestTicks);

    /// <summary>The mean number of records that arrive during one fsync.</summary>
    private double RecordsInFlush => _records * _flushTicks / _ticks;

    /// <summary>Whether to pause for more records when <paramref name="records"/> are waiting.</summary>
    public bool ShouldPause(int records) =>
        _shortestTicks > 0 && records < FullCount && _records >= BatchMin && 2 * _flushTicks >= _shortestTicks
            && _records * PauseTicks >= GainMin * _ticks;

    /// <summary>Updates the averages after a batch was written and fsynced.</summary>
    /// <param name="records">The number of records in the batch.</param>
    /// <param name="begun">When the write began, in ticks.</param>
    /// <param name="ended">When the fsync ended, in ticks.</param>
    public void Note(int records, long begun, long ended)
    {
        // Measure from the end of one batch to the end of the next, so that idle time between bursts lowers the rate.
        double ticks = Math.Min(ended - _lastEnd, LullPauses * _shortestTicks);
        _promptShare += ((begun - _lastEnd < AwakeTicks ? 1 : 0) - _promptShare) * Weight;
        _lastEnd = ended;
        _records += (records - _records) * Weight;
        _ticks += (ticks - _ticks) * Weight;
        _flushTicks += (ended - begun - _flushTicks) * Weight;
        _usualTicks = Math.Min(ended - begun, Math.Max(_usualTicks * (1 + Weight), _shortestTicks));
    }
}
