using System.Net;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.HttpOverrides;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using ShardForge.Admin;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;

namespace ShardForge.TiKv;

/// <summary>Finds the gateway's address once the web server has started, and reports it with the gateway's problems to the node.</summary>
internal sealed class GatewayRegistration(
    ShardForgeCluster node, IServer server, ShardForgeTiKvOptions options, GatewayMethods methods, GatewayMemory memory,
    OpenStreams streams, IServiceProvider services) : IHostedLifecycleService, IGateway, IDisposable
{
    private static readonly TimeSpan s_probeLimit = TimeSpan.FromSeconds(30);

    private IDisposable? _registration;

    public string Protocol => GatewayDirectory.Protocol;

    public string? Address { get; private set; }

    public IEnumerable<HealthProblem> FindProblems()
    {
        if (Address is null)
        {
            yield return Problem($"The TiKV gateway of node {node.NodeId} has no HTTP/2 endpoint.",
                "Give the web server an endpoint with HTTPS, or one with the protocol Http2 alone.");
        }

        if (memory.WasFull)
        {
            yield return Problem($"The TiKV gateway of node {node.NodeId} has refused requests in the last minute for lack of memory.",
                "Send fewer large requests at once, or raise ShardForgeTiKv:MemoryBytesMax.");
        }
    }

    public async Task StartedAsync(CancellationToken cancellationToken)
    {
        if (!methods.IsMapped)
            return;
        if (AdmitsNobody())
            throw new ConfigurationException(nameof(options.TrustLocal), $"The TiKV gateway can admit nobody. {CallAdmission.Remedy}");
        Uri? url = options.AdvertisedUrl ?? await FindEndpointAsync(cancellationToken).ConfigureAwait(false);
        Address = url is null ? null : $"{url.Scheme}://{url.Host}:{url.Port}";
        _registration = node.RegisterGateway(this);
    }

    public Task StoppedAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => streams.EndAsync(cancellationToken);

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _registration?.Dispose();

    /// <summary>Sends one request to an endpoint of this process, because the server does not list an endpoint's protocols.</summary>
    private static async Task<bool> SpeaksHttp2Async(Uri endpoint, CancellationToken cancellationToken)
    {
        string host = endpoint.Host is "0.0.0.0" or "[::]" ? "127.0.0.1" : endpoint.Host;
        using SocketsHttpHandler handler = new() { UseProxy = false, AllowAutoRedirect = false };
        using HttpClient client = new(handler) { Timeout = s_probeLimit };
        using HttpRequestMessage request = new(HttpMethod.Options, new UriBuilder(endpoint) { Host = host }.Uri)
        {
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
        };
        try
        {
            using HttpResponseMessage response =
                await client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (HttpRequestException error)
        {
            // A failure to connect says nothing about the protocol, whereas an HTTP/1.1 endpoint refuses at once.
            return error.HttpRequestError == HttpRequestError.ConnectionError;
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return true;
        }
    }

    /// <summary>Whether the gateway has no trust in this machine, no policy, and no way to get a client's certificate.</summary>
    private bool AdmitsNobody() => !options.TrustLocal
        && server.Features.Get<IServerAddressesFeature>()?.Addresses is { Count: > 0 } addresses
        && !addresses.Any(static address => address.StartsWith("https:", StringComparison.OrdinalIgnoreCase))
        && services.GetService<IConfigureOptions<CertificateForwardingOptions>>() is null
        && !services.GetRequiredService<EndpointDataSource>().Endpoints.Any(static endpoint =>
            endpoint.Metadata.GetMetadata<ShardForgeTiKvOptions>() is not null && CallAdmission.HasPolicy(endpoint));

    /// <summary>Prefers an endpoint with HTTP/2 and without TLS, because such an endpoint is of no use except for gRPC.</summary>
    private async Task<Uri?> FindEndpointAsync(CancellationToken cancellationToken)
    {
        Uri[] endpoints =
        [
            .. from text in server.Features.Get<IServerAddressesFeature>()?.Addresses ?? []
               let address = BindingAddress.Parse(text)
               where !address.IsUnixPipe && !address.IsNamedPipe
               select new UriBuilder(address.Scheme, address.Host is "*" or "+" ? "0.0.0.0" : address.Host, address.Port).Uri,
        ];
        foreach (Uri endpoint in endpoints)
        {
            if (endpoint.Scheme == Uri.UriSchemeHttp && await SpeaksHttp2Async(endpoint, cancellationToken).ConfigureAwait(false))
                return endpoint;
        }

        return Array.Find(endpoints, static endpoint => endpoint.Scheme == Uri.UriSchemeHttps);
    }

    private HealthProblem Problem(string text, string remedy) =>
        new() { Kind = HealthProblemKinds.Gateway, Severity = ClusterHealth.Degraded, Node = node.NodeId, Text = text, Remedy = remedy };
}
