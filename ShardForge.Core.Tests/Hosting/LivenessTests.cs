using System.Net;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

/// <summary>Liveness and readiness are separate checks: a restart helps a node that is not alive, but not one that is not ready.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class LivenessTests
{
    [Test]
    public async Task A_host_starts_while_its_node_waits_for_others_and_the_node_is_alive_and_not_ready()
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(null);
        Dictionary<string, EndPoint> members = TestPorts.Members(3);
        builder.Services.AddShardForge(
            new ShardForgeConfig
            {
                Durable = false,
                NodeId = "n1",
                ListenEndPoint = (IPEndPoint)members["n1"],
                ClusterSecret = TestPorts.Secret,
                Members = members,
            },
            new ShardForgeHostingOptions { WaitUntilReady = false });
        builder.Services.AddHealthChecks().AddShardForge().AddShardForgeLiveness();
        using IHost host = builder.Build();
        await host.StartAsync();

        HealthReport report = await host.Services.GetRequiredService<HealthCheckService>().CheckHealthAsync();
        Assert.That(report.Entries["shardforge"].Status, Is.EqualTo(HealthStatus.Unhealthy));
        Assert.That(
            report.Entries["shardforge-live"].Status, Is.EqualTo(HealthStatus.Healthy), report.Entries["shardforge-live"].Description);
        await host.StopAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_whose_log_has_failed_or_that_was_stopped_is_not_alive()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = "/data", ShardCount = 1 }, new NodeEnvironment { FileSystem = files },
            CancellationToken.None);
        Assert.That((await CheckAsync(node)).Status, Is.EqualTo(HealthStatus.Healthy));

        files.FailWhen(
            static operation => operation.Kind is FileOperationKind.Flush && operation.Path.Contains("/log/", StringComparison.Ordinal));
        Assert.That(async () => await node.PutAsync("k", "v"), Throws.InstanceOf<ShardForgeException>());
        HealthCheckResult failed = await CheckAsync(node);
        Assert.That(failed.Status, Is.EqualTo(HealthStatus.Unhealthy));
        Assert.That(failed.Description, Does.Contain("log of node-1"));

        await node.DisposeAsync();
        Assert.That((await CheckAsync(node)).Description, Is.EqualTo("The node is stopped."));
    }

    private static Task<HealthCheckResult> CheckAsync(ShardForgeCluster node)
    {
        NodeLivenessCheck check = new(node);
        return check.CheckHealthAsync(
            new HealthCheckContext { Registration = new HealthCheckRegistration("live", check, HealthStatus.Unhealthy, null) });
    }
}
