using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Samples all nodes every five seconds, and keeps the last hour in memory. Thread-safe.</summary>
/// <remarks>The history is kept here and not on each node, so it still shows what a node did before it died.</remarks>
internal sealed class MetricHistory
{
    public const int SamplesMax = 720;

    // With each node's own lines, the answer is several times as large.
    private const int PointsMax = 120, NodePointsMax = 90;

    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(5);

    private readonly Lock _gate = new();
    private readonly Queue<Sample> _samples = new();
    private Dictionary<string, NodeMetrics> _last = new(StringComparer.Ordinal);
    private volatile string? _problem;

    /// <summary>Samples until the host stops. It never throws: a failed round is a gap in the graphs, and the page says why.</summary>
    public async Task RunAsync(Func<IClusterAdmin> admin, TimeProvider time, CancellationToken stopping)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        using PeriodicTimer timer = new(s_interval, time);
        using CancellationTokenRegistration ending = stopping.Register(timer.Dispose);
        do
        {
            try
            {
                Add(time.GetUtcNow(), await admin().GetMetricsAsync(stopping).ConfigureAwait(false));
                _problem = null;
            }
            catch (Exception error)
            {
                Add(time.GetUtcNow(), []);
                _problem = error.Message;
            }
        }
        while (await timer.WaitForNextTickAsync(CancellationToken.None).ConfigureAwait(false));
    }

    public void Add(DateTimeOffset at, IReadOnlyList<NodeMetrics> nodes)
    {
        lock (_gate)
        {
            MetricStep[] steps = [.. nodes.Select(now => new MetricStep(now,
                _last.GetValueOrDefault(now.Node) is { } before && before.Since == now.Since && before.At < now.At ? before : null))];
            _last = nodes.ToDictionary(static now => now.Node, StringComparer.Ordinal);
            if (_samples.Count == SamplesMax)
                _samples.Dequeue();
            _samples.Enqueue(new Sample(at.ToUnixTimeMilliseconds(), Compute(steps),
                steps.ToDictionary(static step => step.Now.Node, static step => Compute([step]), StringComparer.Ordinal)));
        }
    }

    /// <summary>Returns the newest samples, merged into at most about 120 points.</summary>
    /// <param name="span">How far to look back.</param>
    /// <param name="withNodes">Whether each node's own series are wanted, besides those of the cluster.</param>
    public MetricGraphs Read(TimeSpan span, bool withNodes)
    {
        Sample[] samples;
        lock (_gate)
            samples = [.. _samples];
        long length = (long)span.TotalMilliseconds, step = length / (withNodes ? NodePointsMax : PointsMax);
        IEnumerable<Sample> shown = samples.Where(sample => sample.At > samples[^1].At - length);
        Sample[][] points = length / PointsMax <= s_interval.TotalMilliseconds ? [.. shown.Chunk(1)]
            : [.. shown.GroupBy(sample => sample.At / step).Select(static point => point.ToArray())];
        IEnumerable<string> nodes = withNodes ? points.SelectMany(static point => point).SelectMany(static each => each.Nodes.Keys) : [];
        return new MetricGraphs(
            [.. points.Select(static point => point[^1].At)],
            [.. points.Select(static point => point.Min(static sample => sample.Nodes.Count))],
            Lines(points, static sample => sample.Cluster),
            nodes.Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal)
                .ToDictionary(static node => node, node => Lines(points, sample => sample.Nodes.GetValueOrDefault(node))),
            _problem);
    }

    private static float?[] Compute(MetricStep[] steps) => [.. MetricSeries.All.Select(series => (float?)series.Compute(steps))];

    private static Dictionary<string, float?[]> Lines(Sample[][] points, Func<Sample, float?[]?> valuesOf) =>
        MetricSeries.All.Index().ToDictionary(static each => each.Item.Name, each => Array.ConvertAll(points, point =>
            each.Item.KeepsPeaks ? point.Max(sample => valuesOf(sample)?[each.Index])
                : point.Average(sample => valuesOf(sample)?[each.Index])));

    /// <summary>The values of <see cref="MetricSeries.All"/> at one time, in milliseconds since 1970.</summary>
    private sealed record Sample(long At, float?[] Cluster, Dictionary<string, float?[]> Nodes);
}

/// <summary>The points of all graphs. A null value is unknown.</summary>
/// <param name="Times">The time of each point, in milliseconds since 1970.</param>
/// <param name="Answered">The number of nodes that each point of <paramref name="Cluster"/> covers.</param>
/// <param name="Cluster">The series over all nodes, by name.</param>
/// <param name="Nodes">The series of each node, if they were asked for.</param>
/// <param name="Problem">Why the last round of sampling failed, or null.</param>
internal sealed record MetricGraphs(long[] Times, int[] Answered, Dictionary<string, float?[]> Cluster,
    Dictionary<string, Dictionary<string, float?[]>> Nodes, string? Problem);
