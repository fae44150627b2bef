using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace ShardForge.Cli.Serving;

/// <summary>The gRPC server of <c>serve --tikv</c>.</summary>
internal sealed class TiKvServer(WebApplication app) : IAsyncDisposable
{
    public const string TrustLocalKey = "ShardForgeTiKv:TrustLocal";

    private static readonly TimeSpan s_stopLimit = TimeSpan.FromSeconds(10);

    public string Address => app.Urls.First();

    /// <summary>Whether the settings ask for trust in this machine. The gateway itself reports a value that it cannot read.</summary>
    public static bool TrustsLocal(IConfiguration settings) =>
        settings[TrustLocalKey] is { } text && !text.Equals(bool.FalseString, StringComparison.OrdinalIgnoreCase);

    public static async Task<TiKvServer> StartAsync(
        ShardForgeCluster node, IConfiguration settings, ILoggerFactory loggers, IPEndPoint address)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ContentRootPath = AppContext.BaseDirectory });
        builder.WebHost.UseKestrelCore()
            .ConfigureKestrel(kestrel => kestrel.Listen(address, static listener => listener.Protocols = HttpProtocols.Http2));
        builder.Configuration.AddInMemoryCollection(settings.GetSection("ShardForgeTiKv").AsEnumerable());
        builder.Services.AddSingleton(node).AddSingleton(loggers).AddSingleton<IHostLifetime, NodeServer.CommandLifetime>()
            .AddShardForgeTiKv();
        WebApplication app = builder.Build();
        app.MapShardForgeTiKv();
        try
        {
            await app.StartAsync(CancellationToken.None);
            return new TiKvServer(app);
        }
        catch (Exception error) when (error is IOException or SocketException)
        {
            await app.DisposeAsync();
            throw new IOException($"--tikv cannot listen on {address}: {error.GetBaseException().Message}.", error);
        }
    }

    public async ValueTask DisposeAsync()
    {
        using CancellationTokenSource limit = new(s_stopLimit);
        await app.StopAsync(limit.Token);
        await app.DisposeAsync();
    }
}
