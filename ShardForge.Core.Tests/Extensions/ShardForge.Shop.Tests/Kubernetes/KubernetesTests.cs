using System.Net;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>
/// Applies the sample's unchanged manifest to Kubernetes' own controllers, and does what docs/deploying.md says, under traffic.
/// </summary>
/// <remarks>The tests share one deployment. Each leaves three storage nodes and two client nodes, all ready.</remarks>
[Category("Kubernetes")]
[Platform("Linux")]
public sealed class KubernetesTests
{
    private const string Storage = "statefulset/shop", Clients = "deployment/shop-web";

    private DirectoryInfo? _folder;
    private ControlPlane _cluster = null!;
    private Kubelet _kubelet = null!;
    private Traffic _traffic = null!;

    [OneTimeSetUp]
    public async Task DeployAsync()
    {
        string? installed = Environment.GetEnvironmentVariable("SHARDFORGE_KUBERNETES");
        if (string.IsNullOrEmpty(installed))
            Assert.Ignore("SHARDFORGE_KUBERNETES names no folder that .ci/kubernetes has filled.");
        string programs = Path.Combine(installed, "bin");
        _folder = Directory.CreateTempSubdirectory("shop-kubernetes-");
        _cluster = new ControlPlane(programs, _folder.FullName);
        _kubelet = new Kubelet(_cluster, programs, _folder.FullName);
        await _cluster.StartAsync();
        await _cluster.KubectlAsync("apply", "-f", Path.Combine(AppContext.BaseDirectory, "kubernetes.yaml"));
        await PatchAsync("secret/shop", ("/stringData", new { ShardForge__ClusterSecret = Guid.NewGuid() }));
        await _cluster.KubectlAsync(
            ["create", "secret", "generic", "shop-tls",
                .. ShopCertificates.Files.Select(static file => $"--from-literal={file.Key}={file.Value}")]);
        await _kubelet.StartAsync();
        await RolledOutAsync();
        _traffic = new Traffic(_kubelet);
    }

    [TearDown]
    public async Task CheckAsync()
    {
        try
        {
            _kubelet.Down.Clear();
            await RolledOutAsync();
            await _traffic.UntilHealthyAsync();
            await _traffic.VerifyAsync();
            Assert.That(_kubelet.Faults.Concat(_traffic.Failures), Is.Empty);
            Assert.That(File.ReadLines(_kubelet.LogFile), Has.None.Contains("StaleCopy"));
        }
        finally
        {
            _kubelet.Faults.Clear();
            _traffic.Failures.Clear();
        }
    }

    [OneTimeTearDown]
    public async Task RemoveAsync()
    {
        if (_folder is null)
            return;
        if (_traffic is not null)
            await _traffic.DisposeAsync();
        await _kubelet.DisposeAsync();
        _cluster.Dispose();
        if (File.Exists(_kubelet.LogFile))
            TestContext.Progress.WriteLine(await File.ReadAllTextAsync(_kubelet.LogFile));
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task A_release_with_a_migration_is_rolled_out()
    {
        await _cluster.KubectlAsync("set", "image", Storage, Clients, $"shop={Sandbox.SecondImage}");
        await RolledOutAsync();
        Assert.That(await _cluster.KubectlAsync("get", "pods", "-l", "role=storage", "-o", "jsonpath={..containers[0].image}"),
            Is.EqualTo("shop:2 shop:2 shop:2"));
    }

    [Test]
    public async Task Storage_nodes_are_evicted_one_at_a_time()
    {
        await Pod.UntilAsync(() => TryEvictAsync("shop-1"));
        Assert.That(await TryEvictAsync("shop-2"), Is.False);
        await UntilReadyAsync("shop-1", isReady: false);
        await Pod.UntilAsync(() => TryEvictAsync("shop-2"));
        await UntilReadyAsync("shop-2", isReady: false);
    }

    [Test]
    public async Task While_a_pod_is_down_no_other_is_deleted_and_then_all_volumes_are_replaced()
    {
        string[] volumes = await UidsAsync("persistentvolumeclaims");
        await TakeDownAsync("shop-0");
        Assert.That(await TryEvictAsync("shop-2"), Is.False);
        await _cluster.KubectlAsync("delete", "pvc", "data-shop-0", "data-shop-1", "data-shop-2", "--wait=false");
        await ExpectRolloutToWaitAsync(() => _cluster.KubectlAsync("rollout", "restart", Storage));

        // Without a third node, a short stall makes the other two unready. Their volumes are needed all the more.
        _kubelet.Unready["shop-2"] = true;
        await UntilReadyAsync("shop-2", isReady: false);
        await ExpectRolloutToWaitAsync(() => _cluster.KubectlAsync("rollout", "restart", Storage));
        _kubelet.Unready.Clear();

        // From here on, only readiness keeps the controller from destroying the next volume too early.
        await _cluster.KubectlAsync("delete", "pod", "shop-0");
        _kubelet.Down.Clear();
        await RolledOutAsync();
        Assert.That((await UidsAsync("persistentvolumeclaims")).Except(volumes), Has.Exactly(3).Items);
    }

    [Test]
    public async Task Storage_and_client_nodes_are_scaled_out_and_in_while_a_pod_is_down()
    {
        await TakeDownAsync("shop-1");
        await _cluster.KubectlAsync("scale", Clients, "--replicas=1");
        await ExpectRolloutToWaitAsync(() => PatchAsync(Storage, ("/spec/replicas", 4), ListOf(4)));
        await UntilReadyAsync("shop-3", isReady: true);
        _kubelet.Down.Clear();
        await RolledOutAsync();
        await _traffic.UntilHealthyAsync();

        await PatchAsync(Storage, ListOf(3));
        await RolledOutAsync();
        await _traffic.UntilHealthyAsync();
        await TakeDownAsync("shop-0");
        await _cluster.KubectlAsync("scale", Storage, "--replicas=3");
        await _cluster.KubectlAsync("scale", Clients, "--replicas=2");
        await _traffic.ProceedAsync();

        // The budget learns of the new size only when a pod changes, so the policy may hold this deletion back too.
        _kubelet.Down.Clear();
        await Pod.UntilAsync(async () => await _cluster.GetAsync($"{ControlPlane.Core}/pods/shop-3") is null);
    }

    [Test]
    public Task A_cluster_whose_pods_have_all_stopped_starts_again([Values] bool isKilled) => _traffic.WithFailuresAsync(async () =>
    {
        string[] pods = ["shop-0", "shop-1", "shop-2"];
        if (isKilled)
        {
            Array.ForEach(pods, pod => _kubelet.Down[pod] = true);
            await Task.WhenAll(pods.Select(pod => UntilReadyAsync(pod, isReady: false)));
        }

        await _cluster.KubectlAsync("scale", Storage, "--replicas=0");
        await Pod.UntilAsync(async () => (await UidsAsync("pods")).Length == 0);
        _kubelet.Down.Clear();
        await _cluster.KubectlAsync("scale", Storage, "--replicas=3");
        await RolledOutAsync();
        await _traffic.UntilHealthyAsync();
    });

    private static (string Path, object Value) ListOf(int count) => ("/spec/template/spec/containers/0/env/1/value",
        string.Join(", ", Enumerable.Range(0, count).Select(static pod => $"shop-{pod}.shop.$(POD_NAMESPACE).svc.cluster.local.:7400")));

    private Task<string> PatchAsync(string target, params (string Path, object Value)[] changes) =>
        _cluster.KubectlAsync("patch", target, "--type=json", "-p",
            JsonSerializer.Serialize(changes.Select(static change => new { op = "add", path = change.Path, value = change.Value })));

    private async Task RolledOutAsync()
    {
        foreach (string workload in (string[])[Storage, Clients])
            await _cluster.KubectlAsync("rollout", "status", workload, "--timeout=10m");
    }

    /// <summary>Kills a pod's container, and keeps it from starting.</summary>
    private Task TakeDownAsync(string pod) => _traffic.WithFailuresAsync(() =>
    {
        _kubelet.Down[pod] = true;
        return UntilReadyAsync(pod, isReady: false);
    });

    /// <summary>Changes the pods' template while one is down, and checks that the controller is kept from deleting another.</summary>
    private async Task ExpectRolloutToWaitAsync(Func<Task> change)
    {
        string[] pods = await UidsAsync("pods");
        int refusals = await CountRefusalsAsync();
        await change();
        await Pod.UntilAsync(async () => await CountRefusalsAsync() > refusals || pods.Except(await UidsAsync("pods")).Any());
        await _traffic.ProceedAsync();
        Assert.That(await _cluster.ListAsync($"{ControlPlane.Core}/pods?labelSelector=role%3Dstorage"),
            Has.None.Matches<JsonNode>(static pod => pod!["metadata"]!["deletionTimestamp"] is not null));
        Assert.That(pods, Is.SubsetOf(await UidsAsync("pods")));
    }

    // The controller's events are rate-limited, so the API server's own count is read.
    private async Task<int> CountRefusalsAsync() => (await _cluster.KubectlAsync("get", "--raw", "/metrics")).Split('\n')
        .Where(static line => line.StartsWith("apiserver_validating_admission_policy_check_total", StringComparison.Ordinal)
            && line.Contains("\"deny\"", StringComparison.Ordinal))
        .Sum(static line => int.Parse(line.Split(' ')[^1]));

    private async Task<bool> TryEvictAsync(string pod) => await _cluster.SendAsync(
        HttpMethod.Post, $"{ControlPlane.Core}/pods/{pod}/eviction",
        new { apiVersion = "policy/v1", kind = "Eviction", metadata = new { name = pod } }, HttpStatusCode.TooManyRequests)
        != HttpStatusCode.TooManyRequests;

    private Task UntilReadyAsync(string name, bool isReady) => Pod.UntilAsync(async () =>
        (await _cluster.GetAsync($"{ControlPlane.Core}/pods/{name}"))?["status"]!["conditions"]?.AsArray()
            .Any(static each => $"{each!["type"]} {each["status"]}" == "Ready True") == isReady);

    private async Task<string[]> UidsAsync(string resource) =>
        [.. (await _cluster.ListAsync($"{ControlPlane.Core}/{resource}?labelSelector=role%3Dstorage"))
            .Select(static each => $"{each["metadata"]!["uid"]}")];
}
