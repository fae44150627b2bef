using System.Diagnostics;
using System.Net;
using System.Net.Http.Headers;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>Kubernetes' own API server and controller manager, with etcd, as processes that listen on loopback.</summary>
/// <param name="programs">The folder of the programs that <c>.ci/kubernetes</c> has installed.</param>
/// <param name="folder">An empty folder for their data and logs.</param>
internal sealed class ControlPlane(string programs, string folder) : IDisposable
{
    public const string Namespace = "orders", Core = $"/api/v1/namespaces/{Namespace}";

    /// <summary>The controllers of machines are left out, because the one machine sends no heartbeats.</summary>
    private const string Controllers =
        "statefulset,deployment,replicaset,disruption,endpointslice,pvc-protection,serviceaccount,garbagecollector";

    private readonly List<Process> _servers = [];
    private readonly int[] _ports = FreePorts.Find(3);
    private HttpClient? _http;

    private string Url => $"https://127.0.0.1:{_ports[2]}";

    public async Task StartAsync()
    {
        using RSA key = RSA.Create(2048);
        CertificateRequest request = new("CN=kubernetes", key, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
        SubjectAlternativeNameBuilder names = new();
        names.AddIpAddress(IPAddress.Loopback);
        request.CertificateExtensions.Add(names.Build());
        using X509Certificate2 certificate = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        string thumbprint = certificate.Thumbprint, admin = Guid.NewGuid().ToString(), manager = Guid.NewGuid().ToString();
        await File.WriteAllTextAsync(In("key.pem"), key.ExportRSAPrivateKeyPem());
        await File.WriteAllTextAsync(In("certificate.pem"), certificate.ExportCertificatePem());
        await File.WriteAllTextAsync(In("tokens.csv"), $"{admin},admin,1,system:masters\n{manager},system:kube-controller-manager,2\n");
        await WriteKubeconfigAsync("admin", admin);
        await WriteKubeconfigAsync("manager", manager);
        SslClientAuthenticationOptions pinned = new()
        {
            RemoteCertificateValidationCallback = (_, shown, _, _) => shown?.GetCertHashString() == thumbprint,
        };
        _http = new(new SocketsHttpHandler { UseProxy = false, SslOptions = pinned }) { BaseAddress = new Uri(Url) };
        _http.DefaultRequestHeaders.Authorization = new("Bearer", admin);

        string etcd = $"http://127.0.0.1:{_ports[0]}";
        Serve("etcd", $"--data-dir={In("etcd")}", $"--listen-client-urls={etcd}", $"--advertise-client-urls={etcd}",
            $"--listen-peer-urls=http://127.0.0.1:{_ports[1]}");
        Serve("kube-apiserver", $"--etcd-servers={etcd}", "--bind-address=127.0.0.1", $"--secure-port={_ports[2]}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
            $"--tls-cert-file={In("certificate.pem")}", $"--tls-private-key-file={In("key.pem")}", $"--token-auth-file={In("tokens.csv")}",
            "--authorization-mode=RBAC", "--service-account-issuer=https://kubernetes.default.svc",
            $"--service-account-key-file={In("key.pem")}", $"--service-account-signing-key-file={In("key.pem")}");
        await Pod.UntilAsync(IsReadyAsync);
        Serve("kube-controller-manager", $"--kubeconfig={In("manager")}", $"--controllers={Controllers}", "--secure-port=0",
            "--leader-elect=false", "--use-service-account-credentials");
        await KubectlAsync("create", "namespace", Namespace);
    }

    /// <summary>Runs kubectl as the administrator, and fails unless it succeeds without a warning.</summary>
    public async Task<string> KubectlAsync(params string[] arguments)
    {
        ProcessStartInfo start = Describe(Path.Combine(programs, "kubectl"), [$"--kubeconfig={In("admin")}", .. arguments]);
        start.RedirectStandardOutput = start.RedirectStandardError = true;
        using Process kubectl = Process.Start(start)!;
        string[] said = await Task.WhenAll(kubectl.StandardOutput.ReadToEndAsync(), kubectl.StandardError.ReadToEndAsync());
        await kubectl.WaitForExitAsync();
        Assert.That((kubectl.ExitCode, said[1]), Is.EqualTo((0, "")), $"kubectl {string.Join(' ', arguments)}: {said[0]}");
        return said[0];
    }

    /// <returns>The object, or null if there is none.</returns>
    public async Task<JsonNode?> GetAsync(string path)
    {
        using HttpResponseMessage response = await _http!.GetAsync(path);
        return response.StatusCode == HttpStatusCode.NotFound ? null
            : JsonNode.Parse(await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync());
    }

    public async Task<JsonNode[]> ListAsync(string path) => [.. (await GetAsync(path))!["items"]!.AsArray().OfType<JsonNode>()];

    /// <summary>Sends a change, and fails unless it succeeds or has one of the <paramref name="expected"/> results.</summary>
    public async Task<HttpStatusCode> SendAsync(HttpMethod method, string path, object body, params HttpStatusCode[] expected)
    {
        MediaTypeHeaderValue type = new(method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        using HttpRequestMessage request = new(method, path) { Content = System.Net.Http.Json.JsonContent.Create(body, type) };
        using HttpResponseMessage response = await _http!.SendAsync(request);
        return response.IsSuccessStatusCode || expected.Contains(response.StatusCode) ? response.StatusCode
            : throw new InvalidOperationException($"{method} {path}: {await response.Content.ReadAsStringAsync()}");
    }

    public void Dispose()
    {
        foreach (Process server in Enumerable.Reverse(_servers))
        {
            server.Kill();
            server.WaitForExit();
            server.Dispose();
        }

        _http?.Dispose();
    }

    private string In(string name) => Path.Combine(folder, name);

    private Task WriteKubeconfigAsync(string user, string token) => File.WriteAllTextAsync(In(user), $$"""
        apiVersion: v1
        kind: Config
        current-context: test
        clusters: [{ name: test, cluster: { server: "{{Url}}", certificate-authority: certificate.pem } }]
        users: [{ name: test, user: { token: {{token}} } }]
        contexts: [{ name: test, context: { cluster: test, user: test, namespace: {{Namespace}} } }]
        """);

    private ProcessStartInfo Describe(string program, string[] arguments) =>
        new(program, arguments) { UseShellExecute = false, Environment = { ["HOME"] = folder } };

    private void Serve(string program, params string[] arguments) => _servers.Add(Process.Start(
        Describe("sh", ["-c", "exec \"$@\" > \"$0\" 2>&1", In($"{program}.log"), Path.Combine(programs, program), .. arguments]))!);

    private async Task<bool> IsReadyAsync()
    {
        if (_servers.Exists(static server => server.HasExited))
            Assert.Fail(string.Join('\n', Directory.GetFiles(folder, "*.log").SelectMany(static log => File.ReadLines(log).TakeLast(10))));
        try
        {
            using HttpResponseMessage response = await _http!.GetAsync("/readyz");
            return response.IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}
