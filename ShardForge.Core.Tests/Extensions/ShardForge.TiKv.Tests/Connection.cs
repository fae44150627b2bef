using System.Net.Security;
using Grpc.Core;
using Grpc.Net.Client;
using ShardForge.TiKv.Protocol;

namespace ShardForge.Tests.TiKv;

/// <summary>The official client that is imitated. The Python client is a wrapper of the Rust one.</summary>
public enum Language
{
    Go,
    Rust,
    Java,
}

/// <summary>A connection to one gateway, with the user agent of an official client's gRPC library.</summary>
internal sealed class Connection : IDisposable
{
    private readonly Lock _gate = new();
    private readonly GrpcChannel _channel;
    private BatchConnection? _batches;

    public Connection(
        string url, Language language = Language.Go, SslClientAuthenticationOptions? tls = null, params (string, string)[] headers)
    {
        string agent = language switch { Language.Go => "grpc-go/1.63.2", Language.Rust => "tonic/0.12.3", _ => "grpc-java-netty/1.48.0" };
        SocketsHttpHandler sockets = new() { UseProxy = false, SslOptions = tls ?? new() };
        _channel = GrpcChannel.ForAddress(url, new GrpcChannelOptions
        {
            HttpClient = new HttpClient(new Headers(sockets, [("User-Agent", agent), .. headers])) { Timeout = Timeout.InfiniteTimeSpan },
            DisposeHttpClient = true,
            MaxReceiveMessageSize = null,
        });
    }

    public PD.PDClient Driver => new(_channel);

    public Tikv.TikvClient Store => new(_channel);

    /// <summary>The connection's stream, which is opened again after it has ended.</summary>
    public BatchConnection Batches
    {
        get
        {
            lock (_gate)
                return _batches = _batches is { Ended.IsCompleted: false } ? _batches : new BatchConnection(Store);
        }
    }

    public async Task<bool> IsServingAsync()
    {
        try
        {
            return (await new Health.HealthClient(_channel).CheckAsync(new())).Status == ServingStatus.Serving;
        }
        catch (RpcException)
        {
            return false;
        }
    }

    /// <summary>Calls a method of the store with any bytes.</summary>
    public async Task<byte[]> CallAsync(string method, byte[] request)
    {
        Marshaller<byte[]> bytes = Marshallers.Create(static message => message, static message => message);
        Method<byte[], byte[]> described = new(MethodType.Unary, "tikvpb.Tikv", method, bytes, bytes);
        return await _channel.CreateCallInvoker().AsyncUnaryCall(described, host: null, default, request);
    }

    public void Dispose()
    {
        _batches?.Dispose();
        _channel.Dispose();
    }

    private sealed class Headers(HttpMessageHandler inner, (string Name, string Value)[] headers) : DelegatingHandler(inner)
    {
        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            foreach ((string name, string value) in headers)
            {
                request.Headers.Remove(name);
                request.Headers.TryAddWithoutValidation(name, value);
            }

            return base.SendAsync(request, cancellationToken);
        }
    }
}
