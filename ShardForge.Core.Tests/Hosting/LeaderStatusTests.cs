using System.Diagnostics.Metrics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Hosting;
using ShardForge.Node.Services;
using ShardForge.Testing;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class LeaderStatusTests
{
    [Test, Category("Slow")]
    public async Task Every_node_and_a_metric_say_which_copy_leads_also_if_it_is_a_client_node()
    {
        string name = $"job {Guid.NewGuid()}";
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster.AddClientNodeAsync();
        await cluster.AddClientNodeAsync();
        TestHost first = await StartAsync(cluster[3], name, new Switch());
        await UntilLedByAsync(cluster[3]);
        await using TestHost second = await StartAsync(cluster[1], name, new Switch());
        Assert.That((await cluster[0].Admin.GetStatusAsync()).LeaderServices.Single().LeaderNodeId, Is.EqualTo(cluster[3].NodeId));
        await TestHost.UntilAsync(() => Measure(name) == $"{cluster[3].NodeId}=1 {cluster[1].NodeId}=0", "the metric");
        await first.DisposeAsync();
        await UntilLedByAsync(cluster[1]);

        Task UntilLedByAsync(ShardForgeCluster leader) => TestHost.UntilAsync(
            () => Enumerable.Range(0, cluster.Count).All(node =>
                cluster[node].GetStatus().LeaderServices is [var service] && service.Name == name && service.LeaderNodeId == leader.NodeId),
            $"all nodes to name {leader.NodeId}");
    }

    [Test, Category("Slow")]
    public async Task A_service_that_fails_on_one_copy_after_the_other_degrades_the_cluster_until_it_works()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        Switch broken = new() { Fails = true };
        await using TestHost one = await StartAsync(cluster[1], "invoices", broken), two = await StartAsync(cluster[2], "invoices", broken);
        Assert.That(await TestHost.UntilFailingAsync(cluster[0]), Does.Contain("\"invoices\"").And.Contain("no paper"));
        await TestHost.UntilAsync(() => cluster[0].GetStatus() is { Health: ClusterHealth.Degraded, Problems.Count: 1 }, "that alone");
        broken.Fails = false;
        await TestHost.UntilAsync(
            () => Enumerable.Range(0, 3).All(node => cluster[node].GetStatus().LeaderServices is [{ Failures: 0, LeaderNodeId: not null }]),
            "the recovery");
        Assert.That(TestHost.FindFailing(cluster[0]) is null && one.IsRunning && two.IsRunning);
    }

    [TestCase(0, true), TestCase(60, true), TestCase(3_600, false)]
    public void Failures_are_in_a_row_unless_the_service_has_run_for_long(int seconds, bool keepsFailing)
    {
        FakeTimeProvider time = new();
        ServiceBoard board = new(time) { NodeId = "n" };
        using ServiceEntry entry = board.Add("job", isElected: true);
        for (int run = 0; run < 3; run++)
        {
            entry.BeginRun();
            time.Advance(TimeSpan.FromSeconds(seconds));
            entry.EndRun();
            entry.NoteFailure(new InvalidDataException());
        }

        entry.BeginRun();
        time.Advance(TimeSpan.FromSeconds(seconds));
        Assert.That(Health(), Is.EqualTo(keepsFailing ? ClusterHealth.Degraded : ClusterHealth.Healthy));
        time.Advance(TimeSpan.FromMinutes(2));
        Assert.That(Health(), Is.EqualTo(ClusterHealth.Healthy));

        ClusterHealth Health() => board.AddTo(new ClusterStatus { NodeId = "n", ClusterName = "c" }, static _ => true).Health;
    }

    private static Task<TestHost> StartAsync(ShardForgeCluster node, string name, Switch state) =>
        TestHost.StartAsync(node, services => services.AddSingleton(state).AddShardForgeLeaderService<Job>(name));

    private static string Measure(string name)
    {
        List<(long Value, object? Node)> seen = [];
        using MeterListener listener = new();
        listener.InstrumentPublished = static (instrument, self) =>
        {
            if (instrument.Name == ShardForgeDiagnostics.ServiceLeader)
                self.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<long>((_, value, tags, _) =>
        {
            Dictionary<string, object?> all = new(tags.ToArray());
            if (name.Equals(all[ShardForgeDiagnostics.ServiceTag]))
                seen.Add((value, all[ShardForgeDiagnostics.NodeTag]));
        });
        listener.Start();
        listener.RecordObservableInstruments();
        return string.Join(' ', seen.OrderByDescending(static each => each.Value).Select(static each => $"{each.Node}={each.Value}"));
    }

    private sealed class Switch
    {
        public bool Fails { get; set; }
    }

    private sealed class Job(Switch state) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) =>
            state.Fails ? throw new InvalidDataException("no paper") : Task.Delay(Timeout.Infinite, stoppingToken);
    }
}
