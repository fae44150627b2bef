using System.Collections.Concurrent;
using System.Net;
using System.Text;
using System.Text.Json.Nodes;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>Plays the one machine of the cluster: its kubelet, and the scheduler, DNS and service proxy.</summary>
/// <remarks>
/// Each pod gets a loopback address of its own. The API server refuses those in endpoints, so it is told an address with 10 in place
/// of 127, which nobody dials.
/// </remarks>
internal sealed class Kubelet(ControlPlane cluster, string programs, string folder) : IAsyncDisposable
{
    public const string Machine = "machine";

    private readonly Dictionary<string, (PodWorker Worker, Task Running)> _pods = [];
    private readonly Lock _logGate = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly string _network = $"{Random.Shared.Next(100, 250)}.{Random.Shared.Next(256)}";
    private Task _loop = Task.CompletedTask;

    public ControlPlane Cluster => cluster;

    public string Programs => programs;

    public string Folder => folder;

    public string HostsFile => Path.Combine(folder, "hosts");

    public string ResolverFile => Path.Combine(folder, "nsswitch.conf");

    /// <summary>The names of the pods whose containers are killed, and not started again until they are taken out.</summary>
    public ConcurrentDictionary<string, bool> Down { get; } = [];

    /// <summary>The pods whose readiness probes count as failed, although they run.</summary>
    public ConcurrentDictionary<string, bool> Unready { get; } = [];

    /// <summary>What no deployment should cause: a crash, a failed liveness probe, or a kill at the end of the grace period.</summary>
    public ConcurrentQueue<string> Faults { get; } = [];

    /// <summary>The output of all containers, and the events of their pods, which begin with two equals signs.</summary>
    public string LogFile => Path.Combine(folder, "pods.txt");

    /// <summary>The ready endpoints of the service <c>shop-http</c>.</summary>
    public IReadOnlyList<Uri> Endpoints { get; private set; } = [];

    public async Task StartAsync()
    {
        // No name is looked up outside this machine.
        await File.WriteAllTextAsync(ResolverFile, "hosts: files\n");
        await File.WriteAllTextAsync(HostsFile, "");
        await cluster.SendAsync(HttpMethod.Post, "/api/v1/nodes", new { metadata = new { name = Machine } });
        _loop = RunAsync();
    }

    public void Write(string source, string? line)
    {
        lock (_logGate)
            File.AppendAllText(LogFile, $"{DateTime.UtcNow:HH:mm:ss.f} {source}: {line}\n");
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _loop;
        await Task.WhenAll(_pods.Values.Select(static pod => pod.Running));
        _stop.Dispose();
    }

    private Task RunAsync() => GuardAsync(Machine, async () =>
    {
        using PeriodicTimer timer = new(TimeSpan.FromMilliseconds(500));
        while (await timer.WaitForNextTickAsync(_stop.Token))
        {
            await SyncPodsAsync();
            await SyncEndpointsAsync();
        }
    });

    private async Task GuardAsync(string name, Func<Task> work)
    {
        try
        {
            await work();
        }
        catch (Exception error)
        {
            if (!_stop.IsCancellationRequested)
                Faults.Enqueue($"{name}: {error}");
        }
    }

    private async Task SyncPodsAsync()
    {
        Dictionary<string, JsonNode> pods =
            (await cluster.ListAsync($"{ControlPlane.Core}/pods")).ToDictionary(static pod => $"{pod["metadata"]!["uid"]}");
        foreach ((string uid, JsonNode pod) in pods.Where(pod => !_pods.ContainsKey(pod.Key)))
        {
            if (await TryBindAsync(pod))
            {
                PodWorker worker = new(this, pod, $"{_network}.{_pods.Count + 1}");
                _pods.Add(uid, (worker, GuardAsync(worker.Name, () => worker.RunAsync(_stop.Token))));
            }
        }

        foreach ((string uid, (PodWorker worker, _)) in _pods)
        {
            if (!pods.TryGetValue(uid, out JsonNode? pod) || pod["metadata"]!["deletionTimestamp"] is not null)
                worker.Terminate();
        }
    }

    private async Task<bool> TryBindAsync(JsonNode pod)
    {
        foreach (JsonNode? volume in pod["spec"]!["volumes"]!.AsArray())
        {
            if (volume!["persistentVolumeClaim"] is { } source
                && (await cluster.GetAsync($"{ControlPlane.Core}/persistentvolumeclaims/{source["claimName"]}") is not { } claim
                    || claim["metadata"]!["deletionTimestamp"] is not null))
                return false;
        }

        JsonNode metadata = pod["metadata"]!;
        return await cluster.SendAsync(HttpMethod.Post, $"{ControlPlane.Core}/pods/{metadata["name"]}/binding",
            new { metadata = new { name = $"{metadata["name"]}", uid = $"{metadata["uid"]}" }, target = new { name = Machine } },
            HttpStatusCode.NotFound, HttpStatusCode.Conflict) == HttpStatusCode.Created;
    }

    /// <summary>Publishes the ready endpoints, as Kubernetes' DNS and service proxy do.</summary>
    private async Task SyncEndpointsAsync()
    {
        var ready = (
            from slice in await cluster.ListAsync($"/apis/discovery.k8s.io/v1/namespaces/{ControlPlane.Namespace}/endpointslices")
            from endpoint in slice["endpoints"]?.AsArray() ?? []
            where (bool)endpoint["conditions"]!["ready"]!
            select new
            {
                Service = $"{slice["metadata"]!["labels"]!["kubernetes.io/service-name"]}",
                Host = (string?)endpoint["hostname"],
                Address = $"127{$"{endpoint["addresses"]![0]}"["10".Length..]}",
                Port = (int)slice["ports"]![0]!["port"]!,
            }).ToList();
        Endpoints = [.. ready.Where(static each => each.Service == "shop-http")
            .Select(static each => new Uri($"http://{each.Address}:{each.Port}"))];

        // The containers have this very file mounted, so it is overwritten in place.
        byte[] hosts = Encoding.ASCII.GetBytes(string.Concat(
            from each in ready
            where each.Host is not null
            let name = $"{each.Host}.{each.Service}.{ControlPlane.Namespace}.svc.cluster.local"
            select $"{each.Address} {name} {name}.\n").Insert(0, "127.0.0.1 localhost\n").PadRight(4096, '\n'));
        await using FileStream file = new(HostsFile, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        await file.WriteAsync(hosts);
    }
}
