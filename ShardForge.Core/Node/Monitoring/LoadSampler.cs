using System.Diagnostics;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Replication;

namespace ShardForge.Node.Monitoring;

/// <summary>Turns the counters of the process and of the shards that this node leads into rates over the last sampling interval.</summary>
/// <remarks>One loop calls <see cref="Sample"/>; any thread reads.</remarks>
internal sealed class LoadSampler(OpenReplicas replicas)
{
    private Dictionary<ReplicaId, (long Reads, long Writes)> _counts = [];
    private long _sampledAt;
    private TimeSpan _cpu;
    private volatile Rates _rates = new(CpuUsage: null, [], []);

    /// <summary>The share of all CPUs that the process has used, from 0 to 1, or null before the second sample.</summary>
    public double? CpuUsage => _rates.CpuUsage;

    /// <summary>The reads and writes per second of a replica that leads, or null if it was not sampled twice as the leader.</summary>
    public (double Reads, double Writes)? Of(ReplicaId replica) =>
        _rates.Replicas.TryGetValue(replica, out (double, double) rates) ? rates : null;

    /// <summary>The load of the shards that were sampled twice with this node as their leader.</summary>
    public IReadOnlyList<ShardWork> Shards => _rates.Shards;

    public void Sample()
    {
        long now = Stopwatch.GetTimestamp();
        double seconds = Stopwatch.GetElapsedTime(_sampledAt, now).TotalSeconds;
        TimeSpan cpu = Environment.CpuUsage.TotalTime;
        Dictionary<ReplicaId, (long Reads, long Writes)> counts = [];
        Dictionary<ReplicaId, (double, double)> rates = [];
        List<ShardWork> shards = [];
        foreach (ShardReplica replica in replicas.Shards)
        {
            if (!replica.IsServing || replica.EngineStatistics is not { } engine)
                continue;
            counts[replica.Replica] = (engine.Reads, engine.Writes);
            if (!_counts.TryGetValue(replica.Replica, out (long Reads, long Writes) before))
                continue;
            (double reads, double writes) = (PerSecond(engine.Reads - before.Reads), PerSecond(engine.Writes - before.Writes));
            rates[replica.Replica] = (reads, writes);
            shards.Add(new ShardWork(replica.Shard.Value, (long)(reads + writes), replica.EstimateSize(engine)));
        }

        double usage = Math.Round(Math.Clamp((cpu - _cpu).TotalSeconds / seconds / Environment.ProcessorCount, 0, 1), 3);
        _rates = new Rates(_sampledAt == 0 ? null : usage, rates, shards);
        (_counts, _sampledAt, _cpu) = (counts, now, cpu);

        // A counter starts again when its engine is reopened.
        double PerSecond(long count) => Math.Round(Math.Max(0, count) / seconds, 1);
    }

    private sealed record Rates(double? CpuUsage, Dictionary<ReplicaId, (double, double)> Replicas, List<ShardWork> Shards);
}
