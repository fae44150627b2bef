using System.Collections.Concurrent;
using System.Net;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using NUnit.Framework.Interfaces;
using ShardForge.Hosting;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>Numbered copies of a service in this process, with real directories and ports, handled as an orchestrator would.</summary>
internal sealed class ServiceCopies : IAsyncDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("shardforge-copies-");
    private readonly int[] _ports = TestPorts.Free(10);
    private readonly ConcurrentDictionary<int, ShardForgeCluster> _running = new();
    private int _written;

    public TestLog Log { get; } = new();

    public ShardForgeCluster this[int copy] => _running[copy];

    public IPEndPoint AddressOf(int copy) => new(IPAddress.Loopback, _ports[copy]);

    public string DirectoryOf(int copy) => Path.Combine(_folder.FullName, $"n{copy}");

    public ShardForgeConfig Alone(int copy) => new()
    {
        NodeId = $"n{copy}",
        ClusterName = _folder.Name,
        ClusterSecret = TestPorts.Secret,
        DataDirectory = DirectoryOf(copy),
        ShardCount = 5,
        OperationTimeout = HealthWaits.Patience,
        StopTimeout = HealthWaits.Patience,
        LoggerFactory = Log,
    };

    public ShardForgeConfig Listening(int copy) => Alone(copy) with { ListenEndPoint = AddressOf(copy) };

    public ShardForgeConfig Joining(int copy) => Listening(copy) with { Join = [AddressOf(1), AddressOf(2)] };

    public Func<int, ShardForgeConfig> Listing(params int[] listed) =>
        copy => Alone(copy) with { StorageNodes = string.Join(", ", listed.Select(each => $"n{each}={AddressOf(each)}")) };

    public Func<int, ShardForgeConfig> Members(params int[] members) =>
        copy => Listening(copy) with { Members = members.ToDictionary(static each => $"n{each}", EndPoint (each) => AddressOf(each)) };

    /// <summary>Gives the settings another data directory, as when the usual volume is not mounted.</summary>
    public Func<int, ShardForgeConfig> OnVolume(string name, Func<int, ShardForgeConfig> settings) =>
        copy => settings(copy) with { DataDirectory = $"{DirectoryOf(copy)}-{name}" };

    public async Task<bool> IsAliveAsync(int copy)
    {
        NodeLivenessCheck check = new(this[copy]);
        HealthCheckContext context = new() { Registration = new("live", check, HealthStatus.Unhealthy, tags: null) };
        return (await check.CheckHealthAsync(context)).Status == HealthStatus.Healthy;
    }

    public Task UntilReadyAsync() => TestData.UntilAsync(
        () => _running.Values.All(static node => node.GetStatus() is { IsReady: true, Health: not ClusterHealth.Unhealthy }),
        HealthWaits.Patience, "all copies to be ready");

    public async Task<ShardForgeCluster> OpenAsync(Func<int, ShardForgeConfig> settings, int copy) =>
        _running[copy] = await Task.Run(() => ShardForgeCluster.Open(settings(copy)));

    public Task StartAsync(Func<int, ShardForgeConfig> settings, params int[] copies) => Task.WhenAll(copies.Select(async copy =>
    {
        using CancellationTokenSource limit = new(HealthWaits.Patience);
        await (await OpenAsync(settings, copy)).WaitUntilReadyAsync(limit.Token);
    }));

    public Task StopAsync(params int[] copies) => Task.WhenAll(copies.Select(
        copy => _running.TryRemove(copy, out ShardForgeCluster? node) ? node.DisposeAsync().AsTask() : Task.CompletedTask));

    /// <summary>Restarts the copies one at a time.</summary>
    public async Task DeployAsync(Func<int, ShardForgeConfig> settings, params int[] copies)
    {
        foreach (int copy in copies)
        {
            await StopAsync(copy);
            await StartAsync(settings, copy);
        }
    }

    public async Task WipeAsync(int copy)
    {
        await StopAsync(copy);
        Directory.Delete(DirectoryOf(copy), recursive: true);
    }

    /// <summary>Writes more keys, and checks that every running copy has all that were ever written.</summary>
    public async Task WriteAndVerifyAsync()
    {
        ShardForgeCluster[] nodes = [.. _running.Values];
        await Task.WhenAll(Enumerable.Range(_written, 30).Select(i => nodes[i % nodes.Length].PutAsync($"order/{i}", "paid").AsTask()));
        _written += 30;
        foreach (ShardForgeCluster node in nodes)
            Assert.That(await TestData.ScanAsync(node, KeyRange.All), Has.Count.EqualTo(_written), node.NodeId);
    }

    public Task UntilAsync(Func<ClusterStatus, bool> holds, string what) =>
        TestData.UntilAsync(() => holds(this[_running.Keys.Min()].GetStatus()), HealthWaits.Patience, what);

    /// <summary>Waits until the cluster is healthy, and its replicas and votes are spread evenly over exactly these nodes.</summary>
    public Task UntilPlacedOnAsync(params string[] nodes) => UntilAsync(status =>
    {
        Dictionary<string, int> counts = new(status.Shards.SelectMany(static shard => shard.Replicas).CountBy(static each => each.NodeId));
        return status.Health == ClusterHealth.Healthy && status.Shards.All(shard => shard.Replicas.Count
                == (nodes.Length >= 5 && shard.FirstSlot <= Slot.OfCatalog.Value && Slot.OfCatalog.Value <= shard.LastSlot ? 5 : 3))
            && counts.Keys.ToHashSet().SetEquals(nodes) && counts.Values.Max() - counts.Values.Min() <= 1
            && status.Metadata!.Replicas.Count == (nodes.Length < 5 ? 3 : 5)
            && status.Metadata.Replicas.All(replica => nodes.Contains(replica.NodeId));
    }, $"the replicas to be on {string.Join(' ', nodes)}");

    public async ValueTask DisposeAsync()
    {
        if (TestContext.CurrentContext.Result.Assertions.Any(static result => result.Status != AssertionStatus.Passed))
        {
            foreach (ShardForgeCluster node in _running.Values)
                Log.Write($"{node.NodeId}: {string.Join(' ', node.GetStatus().Problems)}");
            Log.Print();
        }

        await StopAsync([.. _running.Keys]);
        _folder.Delete(recursive: true);
    }
}
