using System.Diagnostics.Metrics;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>Counts the times that this process becomes the leader of a shard. It listens to no other metric.</summary>
internal sealed class ElectionCounter : IDisposable
{
    private readonly MeterListener _listener = new()
    {
        InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument.Name == "shardforge.leader.changes")
                listener.EnableMeasurementEvents(instrument);
        },
    };

    private long _count;

    public ElectionCounter()
    {
        _listener.SetMeasurementEventCallback<long>((_, count, _, _) => Interlocked.Add(ref _count, count));
        _listener.Start();
    }

    public long Count => Volatile.Read(ref _count);

    public void Dispose() => _listener.Dispose();
}
