using System.Collections.Concurrent;
using System.Diagnostics;
using Microsoft.EntityFrameworkCore;
using ShardForge.Hosting;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

[NonParallelizable]
public sealed class QuietGuestTests
{
    [TestCase(1), TestCase(3, Category = "Slow")]
    public async Task A_start_and_a_stop_log_at_most_ten_lines_for_each_node(int nodes)
    {
        using TestLog log = new();
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 8, LoggerFactory = log });
        await cluster[0].PutAsync("key", "value");
        await Task.WhenAll(Enumerable.Range(0, nodes).Select(cluster.StopAsync));
        log.Print();
        Assert.That(log.With(" Info "), Has.Count.InRange(2 * nodes, 10 * nodes));
        Assert.That(log.With(" Warn ").Concat(log.Errors), Is.Empty);
    }

    [Test]
    public async Task A_request_is_one_trace([Values] bool tracesNpgsql)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1 });
        await using Shelf shelf = new(cluster[0].ConnectionString);
        await shelf.Database.EnsureCreatedAsync();
        ConcurrentQueue<Activity> spans = new();
        using ActivityListener listener = new()
        {
            ShouldListenTo = source => source.Name == ShardForgeDiagnostics.ActivitySourceName || (tracesNpgsql && source.Name == "Npgsql"),
            Sample = static (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStarted = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        for (int requests = 0; requests < 2; requests++)
        {
            spans.Clear();
            using Activity request = new Activity("request").Start();
            shelf.Books.Add(new());
            await shelf.AddBookAsync();
            await shelf.Books.CountAsync();
            await cluster[0].PutAsync("key", "value");
            Assert.That(spans.Where(span => span.TraceId != request.TraceId).Select(static span => span.DisplayName), Is.Empty);
        }

        Assert.That(spans.Select(static span => span.DisplayName.Split(' ')[0]), Is.SupersetOf(["INSERT", "COMMIT", "SELECT", "put"]));
    }
}
