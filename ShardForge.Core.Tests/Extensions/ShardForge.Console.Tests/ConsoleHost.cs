using System.Collections.Concurrent;
using System.Security.Claims;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;
using ShardForge.WebConsole;

namespace ShardForge.Tests.WebConsole;

/// <summary>An application on loopback with the console of a node, in which every request is from one signed-in user.</summary>
internal sealed class ConsoleHost : IAsyncDisposable, ILoggerProvider, ILogger
{
    public const string User = "<b>operator</b>";

    private WebApplication _app = null!;

    public Uri Root => new($"{_app.Urls.Single()}/shardforge");

    /// <summary>What the console has logged.</summary>
    public ConcurrentQueue<string> Messages { get; } = new();

    public static Task<ConsoleHost> StartAsync(ShardForgeCluster node, ShardForgeConsoleOptions options) =>
        StartAsync(node, app => app.MapShardForgeConsole("/shardforge", options));

    public static async Task<ConsoleHost> StartAsync(ShardForgeCluster node, Func<WebApplication, IEndpointConventionBuilder> map)
    {
        ConsoleHost host = new();
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Logging.ClearProviders().AddProvider(host).AddFilter("Microsoft", LogLevel.Error);
        builder.Services.AddSingleton(node).AddAuthorization();
        host._app = builder.Build();
        host._app.Use(static (context, next) =>
        {
            context.User = new ClaimsPrincipal(new ClaimsIdentity([new Claim(ClaimTypes.Name, User)], "test"));
            return next(context);
        });
        host._app.UseAuthorization();
        map(host._app).RequireAuthorization();
        await host._app.StartAsync();
        return host;
    }

    /// <summary>Runs SQL as the administrator, and returns the first value of the last row, if there is one.</summary>
    public static async Task<string?> RunAsync(ShardForgeCluster node, string text)
    {
        await using IAdminSqlSession session = await node.Admin.OpenSqlAsync();
        return (await session.RunAsync(text).SelectMany(static part => part.Rows).LastOrDefaultAsync())?[0];
    }

    public async ValueTask DisposeAsync()
    {
        await _app.StopAsync();
        await _app.DisposeAsync();
    }

    public ILogger CreateLogger(string categoryName) => this;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
        Messages.Enqueue($"{formatter(state, exception)}{exception}");

    public void Dispose()
    {
    }
}
