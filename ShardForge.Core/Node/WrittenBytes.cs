namespace ShardForge.Node;

/// <summary>How much the replicas of this node were given since a moment, roughly: the most that a hold on history can cost here.</summary>
/// <remarks>Threads: safe for concurrent use.</remarks>
internal sealed class WrittenBytes
{
    // When there are so many, every other one goes: the older a moment, the coarser the answer.
    private const int SamplesMax = 1_024;

    private readonly Lock _gate = new();
    private List<(DateTimeOffset At, long Total)> _samples = [];
    private long _total;

    /// <summary>Notes what came since the call before.</summary>
    public void Add(DateTimeOffset now, long bytes)
    {
        lock (_gate)
        {
            if (_samples.Count == SamplesMax)
                _samples = [.. _samples.Where(static (_, at) => at % 2 == 0)];
            _samples.Add((now, _total += bytes));
        }
    }

    /// <summary>From the last sample before the moment, or from the start of the node, to the latest sample.</summary>
    public long Since(DateTimeOffset moment)
    {
        lock (_gate)
            return _total - _samples.FindLast(sample => sample.At <= moment).Total;
    }
}
