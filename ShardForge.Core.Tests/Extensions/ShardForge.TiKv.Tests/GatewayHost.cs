using System.Diagnostics.Metrics;
using System.Net;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;

namespace ShardForge.Tests.TiKv;

/// <summary>An application on loopback with a gateway.</summary>
internal sealed class GatewayHost : IAsyncDisposable
{
    private WebApplication _app = null!;

    /// <summary>The node to use. Without one, the application runs its own, in memory.</summary>
    public ShardForgeCluster? SharedNode { get; init; }

    /// <summary>Settings of the section <c>ShardForgeTiKv</c>.</summary>
    public Dictionary<string, string?> Settings { get; } = new(StringComparer.Ordinal) { ["TrustLocal"] = "true" };

    public Action<KestrelServerOptions> Listen { get; init; } =
        static kestrel => kestrel.Listen(IPAddress.Loopback, 0, static endpoint => endpoint.Protocols = HttpProtocols.Http2);

    public Action<WebApplication> Map { get; init; } = static app => app.MapShardForgeTiKv();

    public Action<IServiceCollection> AddServices { get; init; } = static _ => { };

    public ShardForgeCluster Node => _app.Services.GetRequiredService<ShardForgeCluster>();

    /// <summary>The URL of the last endpoint.</summary>
    public string Url { get; private set; } = "";

    public IMeterFactory Meters => _app.Services.GetRequiredService<IMeterFactory>();

    public async Task<GatewayHost> StartAsync()
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrel(kestrel =>
        {
            // These limits of the web server are times, which a stalled machine would exceed.
            (kestrel.Limits.MinRequestBodyDataRate, kestrel.Limits.MinResponseDataRate) = (null, null);
            Listen(kestrel);
        });
        builder.Configuration.AddInMemoryCollection(
            Settings.Select(static each => KeyValuePair.Create($"ShardForgeTiKv:{each.Key}", each.Value)));
        builder.Services.Configure<HostOptions>(static host => host.ShutdownTimeout = Timeout.InfiniteTimeSpan).AddAuthorization();
        if (SharedNode is null)
            builder.Services.AddShardForge(
                new ShardForgeConfig { Durable = false, ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(2) });
        else
            builder.Services.AddSingleton(SharedNode);
        AddServices(builder.Services.AddShardForgeTiKv());
        _app = builder.Build();
        Map(_app);
        await _app.StartAsync();
        Url = _app.Urls.Last();
        return this;
    }

    /// <summary>Stops the web server, which waits for its calls unless it is told to drop the connections.</summary>
    public Task StopAsync(bool dropsConnections) => _app.StopAsync(new CancellationToken(dropsConnections)).WaitAsync(Waits.Limit);

    /// <summary>Reads the gauge <c>shardforge.tikv.memory</c>.</summary>
    public long ReadMemory()
    {
        long bytes = -1;
        using MeterListener listener = Measure("shardforge.tikv.memory", (value, _) => bytes = value);
        listener.RecordObservableInstruments();
        return bytes;
    }

    public MeterListener Measure(string name, Action<long, KeyValuePair<string, object?>[]> record)
    {
        MeterListener listener = new()
        {
            InstrumentPublished = (instrument, self) =>
            {
                if (instrument.Name == name && instrument.Meter.Name == ShardForgeDiagnostics.MeterName && instrument.Meter.Scope == Meters)
                    self.EnableMeasurementEvents(instrument);
            },
        };
        listener.SetMeasurementEventCallback<long>((_, value, tags, _) => record(value, tags.ToArray()));
        listener.Start();
        return listener;
    }

    public async ValueTask DisposeAsync() => await _app.DisposeAsync();
}
