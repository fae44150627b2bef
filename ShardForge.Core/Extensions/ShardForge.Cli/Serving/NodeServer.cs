using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Diagnostics.HealthChecks;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.WebConsole;

namespace ShardForge.Cli.Serving;

/// <summary>The web server of <c>serve</c> and <c>demo</c>, with the console and the health probes of one node.</summary>
internal sealed class NodeServer(WebApplication app) : IAsyncDisposable
{
    public const string Administrator = "shardforge";

    private const string ConsolePath = "/shardforge";

    private static readonly TimeSpan s_stopLimit = TimeSpan.FromSeconds(2);

    public string ConsoleAddress
    {
        get
        {
            Uri bound = new(app.Urls.First());
            return $"{bound.Scheme}://{Show(new IPEndPoint(IPAddress.Parse(bound.Host), bound.Port))}{ConsolePath}";
        }
    }

    /// <summary>Writes where clients reach a listener. Nobody can connect to 0.0.0.0, so it becomes the machine's name.</summary>
    public static string Show(IPEndPoint listener) => listener.Address.Equals(IPAddress.Any) || listener.Address.Equals(IPAddress.IPv6Any)
        ? string.Create(CultureInfo.InvariantCulture, $"{Dns.GetHostName()}:{listener.Port}") : listener.ToString();

    /// <summary>Creates loggers that write to standard error. The section <c>Logging</c> of the settings can change their levels.</summary>
    public static ILoggerFactory CreateLoggers(IConfiguration settings, LogLevel level) => LoggerFactory.Create(logging => logging
        .SetMinimumLevel(level)

        // Slow statements are logged only on request, and the audit log and the console's actions are a record of who did what.
        .AddFilter("ShardForge.Sql", level == LogLevel.Warning ? LogLevel.Information : level)
        .AddFilter(AuditLog.Category, level == LogLevel.Warning ? LogLevel.Information : level)
        .AddFilter("ShardForge.Console", level == LogLevel.Warning ? LogLevel.Information : level)
        .AddConfiguration(settings.GetSection("Logging"))
        .AddFilter("Microsoft", LogLevel.Warning)

        // The host would log a port that is in use with a stack trace, and each failed probe; the command and the node say both better.
        .AddFilter("Microsoft.Extensions", LogLevel.None)
        .AddSimpleConsole(static format =>
            (format.SingleLine, format.UseUtcTimestamp, format.TimestampFormat) = (true, true, "yyyy-MM-dd'T'HH:mm:ss'Z' "))
        .AddConsole(static console => console.LogToStandardErrorThreshold = LogLevel.Trace));

    public static async Task<NodeServer> StartAsync(
        ShardForgeCluster node, ShardForgeConfig config, IPEndPoint address, ShardForgeConsoleOptions console)
    {
        // The empty builder reads no appsettings.json and no ASPNETCORE_ variables, which belong to other programs.
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ContentRootPath = AppContext.BaseDirectory });
        builder.WebHost.UseKestrel(kestrel => kestrel.Listen(address, listener => Secure(listener, config.Postgres!)));
        builder.Services.AddSingleton(node).AddSingleton(config.LoggerFactory!).AddSingleton<IHostLifetime, CommandLifetime>()
            .AddSingleton(config.TimeProvider).AddRouting().AddAuthorization()
            .AddHealthChecks().AddShardForgeLiveness(tags: ["live"]).AddShardForge(tags: ["ready"]);
        builder.Services.AddSingleton(_ => new AuditLog(GuardedLoggers.Of(config.LoggerFactory), config.NodeId, TimeProvider.System));
        WebApplication app = builder.Build();
        app.UseRouting();
        app.Use(new ConsoleLogin(config.Postgres!, app.Services.GetRequiredService<AuditLog>()).InvokeAsync);
        app.UseAuthorization();
        app.MapShardForgeConsole(ConsolePath, console with { SqlRole = static _ => Administrator }).RequireAuthorization();
        app.MapGet("/", static () => Results.Redirect(ConsolePath));
        foreach (string probe in new[] { "live", "ready" })
            app.MapHealthChecks($"/{probe}", new HealthCheckOptions { Predicate = check => check.Tags.Contains(probe) });
        try
        {
            await app.StartAsync(CancellationToken.None);
            return new NodeServer(app);
        }
        catch (Exception error) when (error is IOException or SocketException)
        {
            await app.DisposeAsync();
            throw new IOException($"--http cannot listen on {address}: {error.GetBaseException().Message}.", error);
        }
    }

    public async ValueTask DisposeAsync()
    {
        using CancellationTokenSource limit = new(s_stopLimit);
        await app.StopAsync(limit.Token);
        await app.DisposeAsync();
    }

    /// <summary>Beyond loopback, the server uses HTTPS if the PostgreSQL listener has a certificate.</summary>
    private static void Secure(ListenOptions listener, PostgresListenerOptions postgres)
    {
        if (postgres.CertificateFile is not { } file || IPAddress.IsLoopback(listener.IPEndPoint!.Address))
            return;
        CertificateFiles files = new(file, postgres.KeyFile);
        listener.UseHttps(new TlsHandshakeCallbackOptions
        {
            OnConnection = _ => new(new SslServerAuthenticationOptions { ServerCertificateContext = files.Read() }),
        });
    }

    /// <summary>Keeps the host from handling signals itself, because the command does that.</summary>
    internal sealed class CommandLifetime : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
