using System.Net;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json.Nodes;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>The kubelet's work for one pod: it starts, probes, restarts and stops the container, and reports its state.</summary>
/// <param name="kubelet">The machine.</param>
/// <param name="pod">The pod, as the API server has it.</param>
/// <param name="address">The last three numbers of the pod's address.</param>
internal sealed class PodWorker(Kubelet kubelet, JsonNode pod, string address)
{
    private static readonly HttpClient s_http = new(new SocketsHttpHandler { UseProxy = false, PooledConnectionLifetime = TimeSpan.Zero });
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(100), s_backOff = TimeSpan.FromSeconds(10);

    private readonly JsonNode _container = pod["spec"]!["containers"]![0]!;
    private readonly string _uid = $"{pod["metadata"]!["uid"]}";
    private volatile bool _isTerminating, _hasStarted;

    public string Name { get; } = $"{pod["metadata"]!["name"]}";

    private bool IsDown => kubelet.Down.ContainsKey(Name);

    private string Resource => $"{ControlPlane.Core}/pods/{Name}";

    public void Terminate() => _isTerminating = true;

    public async Task RunAsync(CancellationToken stop)
    {
        await ReportAsync(isRunning: false, isReady: false);
        while (!_isTerminating)
        {
            if (!IsDown)
                await RunContainerAsync(stop);
            await Task.Delay(s_look, stop);
        }

        await kubelet.Cluster.SendAsync(HttpMethod.Delete, Resource, new { gracePeriodSeconds = 0, preconditions = new { uid = _uid } },
            HttpStatusCode.NotFound, HttpStatusCode.Conflict);
    }

    private async Task RunContainerAsync(CancellationToken stop)
    {
        using Sandbox container = await StartAsync();
        using CancellationTokenSource ended = CancellationTokenSource.CreateLinkedTokenSource(stop);
        _hasStarted = false;
        await ReportAsync(isRunning: true, isReady: false);
        Task<string> probing = ProbeAsync(ended.Token);
        while (!_isTerminating && !IsDown && !probing.IsCompleted && !container.Exited.IsCompleted)
            await Task.Delay(s_look, stop);
        string? fault = container.Exited.IsCompleted ? $"exited with {await container.Exited}" : probing.IsCompleted ? await probing : null;
        await ended.CancelAsync();
        await ((Task)probing).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (fault is null && !IsDown)
            fault = await StopAsync(container, stop);
        await container.KillAsync();
        kubelet.Write(Name, $"== {fault ?? "has ended"}");
        await ReportAsync(isRunning: false, isReady: false);
        if (fault is not null)
        {
            kubelet.Faults.Enqueue($"{Name} {fault}");
            await Task.Delay(s_backOff, stop);
        }
    }

    private async Task<Sandbox> StartAsync()
    {
        JsonNode[] maps = await kubelet.Cluster.ListAsync($"{ControlPlane.Core}/configmaps"),
            secrets = await kubelet.Cluster.ListAsync($"{ControlPlane.Core}/secrets");
        Dictionary<string, string> volumes = [];
        foreach (JsonNode? mount in _container["volumeMounts"]!.AsArray())
        {
            // A claim that is made again under its old name gets an empty volume.
            JsonNode volume = pod["spec"]!["volumes"]!.AsArray().Single(each => $"{each!["name"]}" == $"{mount!["name"]}")!;
            if (volume["persistentVolumeClaim"] is { } source)
            {
                JsonNode claim = (await kubelet.Cluster.GetAsync($"{ControlPlane.Core}/persistentvolumeclaims/{source["claimName"]}"))!;
                volumes[$"{mount!["mountPath"]}"] =
                    Directory.CreateDirectory(Path.Combine(kubelet.Folder, $"volume-{claim["metadata"]!["uid"]}")).FullName;
            }
            else if (volume["secret"] is { } secret)
            {
                string files = volumes[$"{mount!["mountPath"]}"] =
                    Directory.CreateDirectory(Path.Combine(kubelet.Folder, $"secret-{pod["metadata"]!["uid"]}")).FullName;
                foreach ((string file, string bytes) in Read(secrets, $"{secret["secretName"]}"))
                    await File.WriteAllBytesAsync(Path.Combine(files, file), Convert.FromBase64String(bytes));
            }
        }

        Dictionary<string, string> variables = Manifest.EnvironmentOf(_container, ControlPlane.Namespace, (kind, name) => kind == "Secret"
            ? Read(secrets, name).ToDictionary(
                static each => each.Key, static each => Encoding.UTF8.GetString(Convert.FromBase64String(each.Value)))
            : Read(maps, name));

        // The pods share the machine's network, so each listens on its own address and not on all.
        variables["ShardForge__ListenEndPoint"] = $"127.{address}:7400";
        variables["ASPNETCORE_URLS"] = $"http://127.{address}:8080";
        kubelet.Write(Name, $"== starts {_container["image"]} at 127.{address}");
        return Sandbox.Start(kubelet, (string?)pod["spec"]!["hostname"] ?? Name, $"{_container["image"]}", volumes, variables);

        static Dictionary<string, string> Read(JsonNode[] all, string name) =>
            Manifest.Texts(all.Single(each => $"{each["metadata"]!["name"]}" == name)["data"]);
    }

    /// <returns>What was wrong with the stop, or null.</returns>
    private async Task<string?> StopAsync(Sandbox container, CancellationToken stop)
    {
        kubelet.Write(Name, "== is terminating");
        Task grace = Task.Delay(TimeSpan.FromSeconds((int)pod["spec"]!["terminationGracePeriodSeconds"]!), stop);
        await Task.Delay(TimeSpan.FromSeconds((int)_container["lifecycle"]!["preStop"]!["sleep"]!["seconds"]!), stop);
        await container.SignalAsync();
        if (await Task.WhenAny(container.Exited, grace) == grace)
            return "was killed at the end of its grace period";
        return await container.Exited is not 0 and var code && _hasStarted ? $"exited with {code} after SIGTERM" : null;
    }

    /// <summary>Runs the probes with their periods and thresholds, and returns when one demands a restart.</summary>
    private async Task<string> ProbeAsync(CancellationToken ended)
    {
        await foreach (bool passes in ResultsAsync("startupProbe", ended))
        {
            if (!passes)
                return "failed its startup probe";
            break;
        }

        _hasStarted = true;
        using CancellationTokenSource dead = CancellationTokenSource.CreateLinkedTokenSource(ended);
        Task reporting = ReportReadinessAsync(dead.Token);
        try
        {
            await ResultsAsync("livenessProbe", ended).FirstAsync(static passes => !passes, ended);
            return "failed its liveness probe";
        }
        finally
        {
            await dead.CancelAsync();
            await reporting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task ReportReadinessAsync(CancellationToken ended)
    {
        bool isReady = false;
        await foreach (bool passes in ResultsAsync("readinessProbe", ended))
        {
            if ((passes && !kubelet.Unready.ContainsKey(Name)) != isReady)
                await ReportAsync(isRunning: true, isReady = !isReady);
        }
    }

    /// <summary>Yields true for each success of a probe, and false for each failure from its threshold on.</summary>
    private async IAsyncEnumerable<bool> ResultsAsync(string kind, [EnumeratorCancellation] CancellationToken ended)
    {
        JsonNode probe = _container[kind]!, get = probe["httpGet"]!;
        JsonNode port = _container["ports"]!.AsArray().Single(each => $"{each!["name"]}" == $"{get["port"]}")!["containerPort"]!;
        Uri url = new($"http://127.{address}:{port}{get["path"]}");
        using PeriodicTimer timer = new(TimeSpan.FromSeconds((int)probe["periodSeconds"]!));
        int failures = 0;
        do
        {
            failures = await PassesAsync(url, TimeSpan.FromSeconds((int)probe["timeoutSeconds"]!)) ? 0 : failures + 1;
            if (failures == 0 || failures >= (int)probe["failureThreshold"]!)
                yield return failures == 0;
        }
        while (await timer.WaitForNextTickAsync(ended));
    }

    private static async Task<bool> PassesAsync(Uri url, TimeSpan timeout)
    {
        try
        {
            using CancellationTokenSource limit = new(timeout);
            using HttpResponseMessage response = await s_http.GetAsync(url, limit.Token);
            return response.IsSuccessStatusCode;
        }
        catch (Exception error) when (error is HttpRequestException or OperationCanceledException)
        {
            return false;
        }
    }

    private Task<HttpStatusCode> ReportAsync(bool isRunning, bool isReady)
    {
        kubelet.Write(Name, isReady ? "== is ready" : "== is not ready");
        object ready = new { type = "Ready", status = isReady ? "True" : "False", lastTransitionTime = $"{DateTime.UtcNow:s}Z" };
        object state = isRunning ? new { running = new { } } : new { waiting = new { reason = "CrashLoopBackOff" } };
        object[] containerStatuses = [new { name = $"{_container["name"]}", image = $"{_container["image"]}", ready = isReady, state }];
        object status = new { phase = "Running", podIP = $"10.{address}", conditions = (object[])[ready], containerStatuses };
        return kubelet.Cluster.SendAsync(HttpMethod.Patch, $"{Resource}/status", new { metadata = new { uid = _uid }, status },
            HttpStatusCode.NotFound, HttpStatusCode.Conflict);
    }
}
