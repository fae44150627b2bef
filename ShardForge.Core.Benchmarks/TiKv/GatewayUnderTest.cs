using System.Net;
using Google.Protobuf;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Benchmarks.Replication;
using ShardForge.Tests.TiKv;
using ShardForge.TiKv.Protocol;

namespace ShardForge.Benchmarks.TiKv;

/// <summary>Three nodes in this process, each called through its TiKV gateway over loopback. Each caller stays with one node.</summary>
internal sealed class GatewayUnderTest(int shardCount) : IClusterUnderTest
{
    private readonly ShardForgeUnderTest _nodes = new(shardCount);
    private readonly List<(WebApplication App, GrpcChannel Channel, Tikv.TikvClient Store, BatchConnection Stream)> _gateways = [];

    /// <summary>Whether commands go in a stream, as from the Go client, or in one call each, as from the others.</summary>
    public bool IsBatched { get; set; } = true;

    public string Name => IsBatched ? "stream" : "unary";

    public async Task StartAsync()
    {
        await _nodes.StartAsync();
        await StartGatewaysAsync();
    }

    public async Task RestartAsync()
    {
        await StopGatewaysAsync();
        await _nodes.RestartAsync();
        await StartGatewaysAsync();
    }

    public async ValueTask PutAsync(int caller, byte[] key, byte[] value)
    {
        (_, _, Tikv.TikvClient store, BatchConnection stream) = _gateways[caller % _gateways.Count];
        RawPutRequest put = new() { Key = UnsafeByteOperations.UnsafeWrap(key), Value = UnsafeByteOperations.UnsafeWrap(value) };
        WriteResponse answer = IsBatched ? (await stream.RunAsync(new() { RawPut = put })).RawPut : await store.RawPutAsync(put);
        if (answer.RegionError is not null || answer.Error.Length > 0)
            throw new InvalidOperationException($"A put failed: {answer}");
    }

    public async ValueTask<byte[]?> GetAsync(int caller, byte[] key)
    {
        (_, _, Tikv.TikvClient store, BatchConnection stream) = _gateways[caller % _gateways.Count];
        KeyRequest get = new() { Key = UnsafeByteOperations.UnsafeWrap(key) };
        RawGetResponse answer = IsBatched ? (await stream.RunAsync(new() { RawGet = get })).RawGet : await store.RawGetAsync(get);
        return answer.RegionError is not null || answer.Error.Length > 0 ? throw new InvalidOperationException($"A get failed: {answer}")
            : answer.NotFound ? null : answer.Value.ToByteArray();
    }

    public Usage Measure() => _nodes.Measure();

    public async ValueTask DisposeAsync()
    {
        await StopGatewaysAsync();
        await _nodes.DisposeAsync();
    }

    private async Task StartGatewaysAsync()
    {
        for (int i = 0; i < _nodes.Count; i++)
        {
            WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
            builder.WebHost.UseKestrelCore().ConfigureKestrel(
                static kestrel => kestrel.Listen(IPAddress.Loopback, 0, static endpoint => endpoint.Protocols = HttpProtocols.Http2));
            builder.Services.AddSingleton(_nodes[i]).AddShardForgeTiKv(new() { TrustLocal = true });
            WebApplication app = builder.Build();
            app.MapShardForgeTiKv();
            await app.StartAsync();
            GrpcChannel channel = GrpcChannel.ForAddress(app.Urls.Single(), new GrpcChannelOptions
            {
                HttpHandler = new SocketsHttpHandler { EnableMultipleHttp2Connections = true, UseProxy = false },
            });
            Tikv.TikvClient store = new(channel);
            _gateways.Add((app, channel, store, new BatchConnection(store)));
        }
    }

    private async Task StopGatewaysAsync()
    {
        foreach ((WebApplication app, GrpcChannel channel, _, BatchConnection stream) in _gateways)
        {
            stream.Dispose();
            channel.Dispose();
            await app.StopAsync();
            await app.DisposeAsync();
        }

        _gateways.Clear();
    }
}
