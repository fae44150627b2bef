using ShardForge.Admin;
using ShardForge.WebConsole;

namespace ShardForge.Tests.WebConsole;

/// <summary>The metrics that nodes report, and the graphs that the console makes of them.</summary>
public sealed class MetricTests
{
    private const string Operations = "db.client.operation.duration";

    private static readonly DateTimeOffset s_start = new(2026, 5, 4, 10, 0, 0, TimeSpan.Zero);

    [Test]
    public async Task A_node_counts_its_own_calls_and_not_those_of_a_namesake_in_the_same_process()
    {
        ShardForgeConfig config = new() { Durable = false, ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(2) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config), other = await ShardForgeCluster.OpenAsync(config);
        await node.Admin.GetMetricsAsync();
        for (int i = 0; i < 7; i++)
            await (i < 3 ? node : other).PutAsync("k", "v");
        IReadOnlyList<MetricValue> values = (await node.Admin.GetMetricsAsync()).Single().Values;
        MetricValue puts = values.Single(static value => value is { Name: Operations, Operation: "put" });
        Assert.That((puts.Value, puts.Buckets!.Sum()), Is.EqualTo((3.0, 3L)));
        Assert.That(values.Single(static value => value.Name == "shardforge.shards.led").Value, Is.LessThanOrEqualTo(2));
    }

    [Test]
    public void Rates_are_summed_and_percentiles_come_from_the_merged_histograms()
    {
        MetricHistory history = new();
        history.Add(s_start, [Sample("fast", 0, calls: 0, bucket: 40), Sample("slow", 0, calls: 0, bucket: 80)]);
        history.Add(s_start.AddSeconds(5), [Sample("fast", 5, calls: 95, bucket: 40), Sample("slow", 5, calls: 5, bucket: 80)]);
        MetricGraphs graphs = history.Read(TimeSpan.FromMinutes(10), withNodes: true);
        Assert.That(graphs.Cluster["sql.rate"], Is.EqualTo(new float?[] { null, 20 }));
        Assert.That(graphs.Nodes["slow"]["sql.rate"], Is.EqualTo(new float?[] { null, 1 }));
        Assert.That((double)graphs.Cluster["sql.p50"][1]!, Is.InRange(MetricValue.GetBucketLimit(39), MetricValue.GetBucketLimit(40)));
        Assert.That((double)graphs.Cluster["sql.p99"][1]!, Is.InRange(MetricValue.GetBucketLimit(79), MetricValue.GetBucketLimit(80)));
    }

    [Test]
    public void A_silent_or_restarted_node_leaves_a_gap_and_not_a_zero()
    {
        MetricHistory history = new();
        NodeMetrics[][] rounds =
        [
            [Sample("n", 0, 0)], [Sample("n", 5, 50)], [], [Sample("n", 15, 60)],
            [Sample("n", 20, 5) with { Since = s_start.AddSeconds(18) }], [Sample("n", 25, 10) with { Since = s_start.AddSeconds(18) }],
        ];
        foreach ((int i, NodeMetrics[] round) in rounds.Index())
            history.Add(s_start.AddSeconds(5 * i), round);
        MetricGraphs graphs = history.Read(TimeSpan.FromMinutes(10), withNodes: false);
        Assert.That(graphs.Cluster["sql.rate"], Is.EqualTo(new float?[] { null, 10, null, null, null, 1 }));
        Assert.That(graphs.Answered, Is.EqualTo(new[] { 1, 1, 0, 1, 1, 1 }));
    }

    [Test]
    public void Only_the_last_hour_is_kept()
    {
        MetricHistory history = new();
        for (int i = 0; i < 2 * MetricHistory.SamplesMax; i++)
            history.Add(s_start.AddSeconds(5 * i), [Sample(i < MetricHistory.SamplesMax ? "old" : "new", 5 * i, i)]);
        Assert.That(history.Read(TimeSpan.FromDays(1), withNodes: true).Nodes.Keys, Is.EqualTo(new[] { "new" }));
        Assert.That(history.Read(TimeSpan.FromHours(1), withNodes: false).Times, Has.Length.EqualTo(120));
    }

    [Test]
    public void An_hour_of_nine_nodes_is_less_than_half_a_megabyte()
    {
        MetricHistory history = new();
        for (int i = 0; i < MetricHistory.SamplesMax; i++)
            history.Add(s_start.AddSeconds(5 * i), [.. Enumerable.Range(1, 9).Select(node => Sample($"n{node}", 5 * i, i))]);
        MetricGraphs graphs = history.Read(TimeSpan.FromHours(1), withNodes: true);

        // A float and its comma take at most 14 bytes of JSON.
        Assert.That(14 * graphs.Nodes.Values.Append(graphs.Cluster).Sum(static lines => lines.Values.Sum(static line => line.Length)),
            Is.InRange(100_000, 500_000));
    }

    private static NodeMetrics Sample(string node, int second, long calls, int bucket = 0) => new()
    {
        Node = node,
        Since = s_start,
        At = s_start.AddSeconds(second),
        Values = [new MetricValue { Name = Operations, Operation = "SELECT", Value = calls, Buckets = [.. new long[bucket], calls] }],
    };
}
