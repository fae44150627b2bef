using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>One line of a graph, and how it is computed from two successive samples of one node or of several.</summary>
/// <param name="Name">The name by which the pages refer to it.</param>
/// <param name="Compute">Returns the value over the given nodes, or null if it is unknown.</param>
/// <param name="KeepsPeaks">Whether several values that share a point of a graph are shown as their maximum, and not their mean.</param>
internal sealed record MetricSeries(string Name, Func<IReadOnlyList<MetricStep>, double?> Compute, bool KeepsPeaks = false)
{
    private const string Operations = "db.client.operation.duration";

    public static IReadOnlyList<MetricSeries> All { get; } =
    [
        Rate("sql.rate", IsSql),
        Rate("sql.errors", static value => IsSql(value) && value.IsError),
        Percentile("sql.p50", 0.5, IsSql),
        Percentile("sql.p99", 0.99, IsSql),
        Gauge("connections", "shardforge.sql.connections", Sum),
        Gauge("admission.waiting", "shardforge.admission.waiting", Sum),
        Percentile("admission.p99", 0.99, Named("shardforge.admission.wait")),
        Rate("admission.refused", Named("shardforge.admission.refused")),
        Rate("kv.rate", IsKeyValue),
        Rate("kv.errors", static value => IsKeyValue(value) && value.IsError),
        Percentile("kv.p99", 0.99, IsKeyValue),
        Percentile("all.p50", 0.5, Named(Operations)),
        Percentile("all.p99", 0.99, Named(Operations)),
        Rate("conflicts", Named("shardforge.transaction.conflicts")),
        Rate("retries", Named("shardforge.transaction.retries")),
        Percentile("locks.p99", 0.99, Named("shardforge.locks.wait")),
        Gauge("history.age", "shardforge.history.hold_age", Enumerable.Max),
        Rate("proposals", Named("shardforge.proposal.duration")),
        Percentile("proposals.p99", 0.99, Named("shardforge.proposal.duration")),
        Rate("elections", Named("shardforge.leader.changes")),
        Gauge("leaders", "shardforge.shards.led", Sum),
        Gauge("lag", "shardforge.replicas.lag", Enumerable.Max),
        Percentile("trips.p99", 0.99, Named("shardforge.link.round_trip")),
        Gauge("storage", "shardforge.storage.size", Sum),
        Gauge("disk.free", "shardforge.disk.free", Enumerable.Min),
        Gauge("debt", "shardforge.compaction.debt", Sum),
        Percentile("fsync.p99", 0.99, Named("shardforge.log.flush.duration")),
        Rate("stalls", Named("shardforge.stall.duration")),
        Rate("cache.misses", Named("shardforge.cache.misses")),
        new("cpu", static steps => steps.Max(static step => (step.Now.ProcessCpuTime - step.Before?.ProcessCpuTime) / step.Duration)),
        new("memory", static steps => steps.Max(static step => (double?)step.Now.ProcessMemoryBytes)),
    ];

    // SQL statements are named by their command, such as SELECT, and key-value calls in lower case, such as get.
    private static bool IsKeyValue(MetricValue value) => value is { Name: Operations, Operation: [>= 'a' and <= 'z', ..] };

    private static bool IsSql(MetricValue value) => value.Name == Operations && !IsKeyValue(value);

    private static Func<MetricValue, bool> Named(string instrument) => value => value.Name == instrument;

    /// <summary>The sum of the known values, or null if there is none.</summary>
    private static double? Sum(IEnumerable<double?> values) =>
        values.Aggregate((double?)null, static (sum, value) => value is null ? sum : (sum ?? 0) + value);

    private static MetricSeries Gauge(string name, string instrument, Func<IEnumerable<double?>, double?> combine) =>
        new(name, steps => combine(steps.Select(step => step.Now.Values.FirstOrDefault(Named(instrument))?.Value)));

    private static MetricSeries Rate(string name, Func<MetricValue, bool> isCounted)
    {
        return new(name, steps => Sum(steps.Select(step =>
            step.Before is null ? null : Math.Max(0, Total(step.Now) - Total(step.Before)) / step.Duration?.TotalSeconds)));

        double Total(NodeMetrics metrics) => metrics.Values.Where(isCounted).Sum(static value => value.Value);
    }

    /// <summary>The nodes' histograms are merged first, because percentiles cannot be added or averaged.</summary>
    private static MetricSeries Percentile(string name, double share, Func<MetricValue, bool> isCounted) => new(name, steps =>
    {
        List<long> counts = [];
        foreach (MetricStep step in steps.Where(static step => step.Before is not null))
        {
            AddBuckets(counts, step.Now.Values.Where(isCounted), 1);
            AddBuckets(counts, step.Before!.Values.Where(isCounted), -1);
        }

        double left = share * counts.Sum();
        for (int bucket = 0; bucket < counts.Count && left > 0; left -= counts[bucket++])
        {
            (double from, double to) = (MetricValue.GetBucketLimit(bucket - 1), MetricValue.GetBucketLimit(bucket));
            if (left <= counts[bucket])
                return from + ((to - from) * left / counts[bucket]);
        }

        return null;
    }, KeepsPeaks: true);

    private static void AddBuckets(List<long> counts, IEnumerable<MetricValue> values, int sign)
    {
        foreach (IReadOnlyList<long> buckets in values.Select(static value => value.Buckets ?? []))
        {
            counts.AddRange(Enumerable.Repeat(0L, Math.Max(0, buckets.Count - counts.Count)));
            for (int i = 0; i < buckets.Count; i++)
                counts[i] += sign * buckets[i];
        }
    }
}

/// <summary>A node's sample, and the one before it, which is null if the node has just appeared or restarted.</summary>
internal sealed record MetricStep(NodeMetrics Now, NodeMetrics? Before)
{
    public TimeSpan? Duration => Now.At - Before?.At;
}
