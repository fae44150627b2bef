namespace ShardForge.Node;

/// <summary>
/// Estimates the bytes written to this node's replicas since a given time, which is an upper bound on the space that a history hold costs
/// here.
/// </summary>
/// <remarks>Thread-safe.</remarks>
internal sealed class WrittenBytes
{
    // At this count every other sample is dropped, so older times get coarser answers.
    private const int SamplesMax = 1_024;

    private readonly Lock _gate = new();
    private List<(DateTimeOffset At, long Total)> _samples = [];
    private long _total;

    /// <summary>Records the bytes written since the previous call.</summary>
    public void Add(DateTimeOffset now, long bytes)
    {
        lock (_gate)
        {
            if (_samples.Count == SamplesMax)
                _samples = [.. _samples.Where(static (_, at) => at % 2 == 0)];
            _samples.Add((now, _total += bytes));
        }
    }

    /// <summary>The bytes written between the last sample before a time (or the node's start) and the latest sample.</summary>
    public long Since(DateTimeOffset moment)
    {
        lock (_gate)
            return _total - _samples.FindLast(sample => sample.At <= moment).Total;
    }
}
