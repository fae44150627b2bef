using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the traces and metrics of client calls and of the node itself.</summary>
[TestFixture]
[NonParallelizable]
public sealed class TelemetryTests
{
    private static readonly byte[] s_key = "key"u8.ToArray();

    [TestCase(true, "prewrite")]
    [TestCase(false, "commit_shard")]
    public async Task A_cross_shard_commit_has_a_span_with_a_child_for_each_shard(bool takesLocks, string step)
    {
        ConcurrentQueue<Activity> ended = new();
        using ActivityListener listener = Listen(ended);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        using Activity outer = new Activity("request").Start();
        WriteBatch batch = new();
        for (byte i = 0; i < 64; i++)
            batch.Put(new[] { i }, s_key);
        await db.WithLocks(takesLocks).WriteAsync(batch);

        Assert.That(Activity.Current, Is.SameAs(outer), "the caller has its own activity back");
        Activity call = ended.Single(span => span.OperationName == "write_batch");
        Assert.That(call.ParentSpanId, Is.EqualTo(outer.SpanId));
        Activity[] steps = [.. ended.Where(span => span.OperationName == step)];
        Assert.That(steps.Select(span => span.GetTagItem(CallTracing.ShardTag)), Is.EquivalentTo(new[] { 1, 2, 3, 4 }));
        Assert.That(steps.Select(span => span.ParentSpanId), Is.All.EqualTo(call.SpanId));
    }

    [Test]
    [Category("Slow")]
    public async Task A_listener_of_metrics_that_throws_stops_neither_the_log_nor_the_links()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 1 });
        int thrown = 0;
        using MeterListener listener = new();
        listener.InstrumentPublished = static (instrument, self) =>
        {
            if (instrument is Histogram<double> && instrument.Name.StartsWith("shardforge.", StringComparison.Ordinal))
                self.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<double>(
            (_, _, _, _) => throw new InvalidOperationException($"Failure {Interlocked.Increment(ref thrown)} of the application."));
        listener.Start();

        for (int node = 0; node < cluster.Count; node++)
            await cluster[node].PutAsync(s_key, s_key);

        Assert.That(thrown, Is.Positive, $"seed {cluster.Seed}");
    }

    [Test]
    public async Task A_traced_get_returns_the_same_result_as_an_untraced_one()
    {
        ConcurrentQueue<Activity> ended = new();
        using ActivityListener listener = Listen(ended);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync(s_key, s_key);
        Assert.That(await db.GetAsync(s_key), Is.EqualTo(s_key));
        await foreach (KeyValuePair<byte[], byte[]> entry in db.ScanAsync(KeyRange.All))
            Assert.That(entry.Value, Is.EqualTo(s_key));
        Assert.That(Activity.Current, Is.Null);
        Assert.That(ended.Select(span => span.OperationName), Is.SupersetOf(new[] { "put", "get", "scan" }));
    }

    [Test]
    public async Task Every_call_is_counted_and_a_failed_call_records_its_error()
    {
        string nodeId = $"calls-{Guid.NewGuid():N}";
        ConcurrentQueue<(string Operation, string? Error)> calls = new();
        using MeterListener listener = new();
        listener.InstrumentPublished = (instrument, self) =>
        {
            if (instrument.Meter.Name == Instruments.MeterName)
                self.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<double>((instrument, _, tags, _) =>
        {
            if (instrument.Name != Instruments.OperationDuration)
                return;
            Dictionary<string, object?> byName = new(tags.ToArray(), StringComparer.Ordinal);
            if (nodeId.Equals(byName[Instruments.NodeTag]))
                calls.Enqueue(((string)byName["db.operation.name"]!, (string?)byName.GetValueOrDefault("error.type")));
        });
        listener.Start();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1, NodeId = nodeId });
        await db.PutAsync(s_key, s_key);
        for (int i = 0; i < 100; i++)
            await db.GetAsync(s_key);
        Assert.That(async () => await db.PutAsync(new byte[1_000_000], s_key), Throws.InstanceOf<LimitExceededException>());
        listener.RecordObservableInstruments();

        Assert.That(calls.Count(static call => call == ("get", null)), Is.EqualTo(100));
        Assert.That(calls.Where(static call => call.Operation == "put").Select(static call => call.Error),
            Is.EqualTo(new[] { null, typeof(LimitExceededException).FullName }));
    }

    [Test]
    public async Task A_node_reports_its_storage_statistics_and_background_task_states()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        for (byte i = 0; i < 10; i++)
            await db.PutAsync(new[] { i }, s_key);
        NodeTelemetry telemetry = db.Node.Telemetry;
        StorageStatistics all = telemetry.GetStorageStatistics();
        Assert.That(all.Writes, Is.EqualTo(telemetry.GetStatisticsByShard().Values.Sum(static shard => shard.Writes)).And.AtLeast(10));
        Assert.That(all.Engine, Is.EqualTo("lsm"));
        Assert.That(telemetry.Tasks.Select(static task => task.State), Is.Not.Empty.And.All.EqualTo(BackgroundTaskState.Running));
    }

    private static ActivityListener Listen(ConcurrentQueue<Activity> ended)
    {
        ActivityListener listener = new()
        {
            ShouldListenTo = static source => source.Name == CallTracing.SourceName,
            Sample = static (ref ActivityCreationOptions<ActivityContext> _) => ActivitySamplingResult.AllData,
            ActivityStopped = ended.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        return listener;
    }
}
