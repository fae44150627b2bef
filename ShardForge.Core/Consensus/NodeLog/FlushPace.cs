namespace ShardForge.Consensus.NodeLog;

/// <summary>Decides whether the log thread lets more records come before it writes what it has, and whether it stays awake for the
/// next one.</summary>
/// <remarks>
/// Whatever it carries, a flush costs tens of microseconds of processor time, and the wake-ups and answers that follow it as much again.
/// Where several writers are at work and so fast that a short pause brings another record, the pause pays: fewer and larger batches, whose
/// answers travel together. It does not where
/// <list type="bullet">
/// <item>records come one by one: a lone writer would only wait (<see cref="BatchMin"/>), or too slowly (<see cref="GainMin"/>);</item>
/// <item>much waits already: it has its share (<see cref="FullCount"/>);</item>
/// <item>the flush is so short that it costs less than the pause.</item>
/// </list>
/// The pause is as long as a flush takes, and up to twice as long where it brings as much more, within bounds: where the disk or the
/// processors are slow, and each flush costs the more, there are the fewer of them.
/// Rates are running means over about eight batches. Where pausing made the writers slower, their rate falls and the pauses end.
/// <para>A lone writer that sends its next record as soon as it is told of the last one would have to wake the thread each time, which
/// adds a sixth to a fast flush. So the thread stays awake for it, never for longer than a flush takes.</para>
/// <para>Decides only; times are the caller's. Used by the log thread only.</para>
/// </remarks>
/// <param name="pause">The shortest; zero: none at all.</param>
/// <param name="ticksPerSecond">Of the times that <see cref="Note"/> gets.</param>
internal sealed class FlushPace(TimeSpan pause, long ticksPerSecond)
{
    /// <summary>The longest pause, in shortest ones.</summary>
    private const int LongestPause = 8;

    /// <summary>The longest pause, in flushes.</summary>
    private const double FlushesMax = 2;

    /// <summary>Records of a mean batch from which on there is more than one writer.</summary>
    private const double BatchMin = 1.25;

    /// <summary>Records that the pause should bring; it lasts about half as long again as was asked for.</summary>
    private const double GainMin = 0.4;

    /// <summary>With so many the cost of a flush is spread thin.</summary>
    private const int FullCount = 24;

    /// <summary>A longer lull counts as one of so many pauses, or it would be remembered for long.</summary>
    private const double LullPauses = 64;

    /// <summary>The longest time awake, in shortest pauses: beyond that a wake-up is a small part of the writer's time.</summary>
    private const int LongestAwake = 2;

    /// <summary>Writers that need longer do better to work while the others are flushed.</summary>
    private const double PatienceInFlushes = 0.5;

    /// <summary>In shortest pauses: who needs longer does not write again at once.</summary>
    private const int LongestPatience = 20;

    /// <summary>Weight of the latest batch in the means.</summary>
    private const double Weight = 1 / 8.0;

    private readonly double _shortestTicks = pause.TotalSeconds * ticksPerSecond;
    private double _records = 1, _flushTicks, _ticks = pause.TotalSeconds * ticksPerSecond * LullPauses;
    private double _promptShare;        // of batches that began within AwakeTicks of the one before
    private double _usualTicks;         // of a flush: falls at once and rises slowly, so that one that hung does not count
    private long _lastEnd;

    /// <summary>How long to let more come.</summary>
    public TimeSpan Pause => TimeSpan.FromSeconds(PauseTicks / ticksPerSecond);

    private double PauseTicks =>
        Math.Clamp(_flushTicks * Math.Clamp(RecordsInFlush, 1, FlushesMax), _shortestTicks, LongestPause * _shortestTicks);

    /// <summary>How long to stay awake after a batch, where no record waits; mostly zero.</summary>
    public TimeSpan Awake => _records < BatchMin && _promptShare > 0.5 ? TimeSpan.FromSeconds(AwakeTicks / ticksPerSecond) : default;

    /// <summary>How long to wait for <see cref="ReturningWriters"/>; zero where a flush costs too little for that.</summary>
    public TimeSpan Patience => 2 * _usualTicks < _shortestTicks ? default
        : TimeSpan.FromSeconds(Math.Min(PatienceInFlushes * _usualTicks, LongestPatience * _shortestTicks) / ticksPerSecond);

    private double AwakeTicks => Math.Min(_flushTicks, LongestAwake * _shortestTicks);

    /// <summary>That come while one flush lasts.</summary>
    private double RecordsInFlush => _records * _flushTicks / _ticks;

    /// <summary>Whether to let more come, with so many records at hand.</summary>
    public bool Gathers(int records) =>
        _shortestTicks > 0 && records < FullCount && _records >= BatchMin && 2 * _flushTicks >= _shortestTicks
            && _records * PauseTicks >= GainMin * _ticks;

    /// <summary>A batch of so many records was flushed.</summary>
    /// <param name="records">In it.</param>
    /// <param name="begun">When its write began, in ticks.</param>
    /// <param name="ended">When its flush had ended.</param>
    public void Note(int records, long begun, long ended)
    {
        // The time from one end to the next, so that a pause between two bursts makes them slow, which they are.
        double ticks = Math.Min(ended - _lastEnd, LullPauses * _shortestTicks);
        _promptShare += ((begun - _lastEnd < AwakeTicks ? 1 : 0) - _promptShare) * Weight;
        _lastEnd = ended;
        _records += (records - _records) * Weight;
        _ticks += (ticks - _ticks) * Weight;
        _flushTicks += (ended - begun - _flushTicks) * Weight;
        _usualTicks = Math.Min(ended - begun, Math.Max(_usualTicks * (1 + Weight), _shortestTicks));
    }
}
