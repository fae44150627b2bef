using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge;
using ShardForge.Admin;
using ShardForge.WebConsole;

namespace Microsoft.AspNetCore.Builder;

/// <summary>Adds ShardForge's web console to an ASP.NET Core application.</summary>
public static class ShardForgeConsoleExtensions
{
    /// <summary>Maps the read-only web console. The application must have registered a node with <c>AddShardForge</c>.</summary>
    /// <param name="endpoints">The application.</param>
    /// <param name="pattern">The route prefix of the pages.</param>
    /// <returns>A builder for adding a policy, such as <c>RequireAuthorization("operators")</c>. Without a policy, only a browser on the
    /// same machine is admitted, and only in development.</returns>
    public static IEndpointConventionBuilder MapShardForgeConsole(this IEndpointRouteBuilder endpoints, string pattern = "/shardforge") =>
        endpoints.MapShardForgeConsole(pattern, new ShardForgeConsoleOptions());

    /// <summary>Maps the web console with actions or data. The application must have registered a node with <c>AddShardForge</c>.</summary>
    /// <param name="endpoints">The application.</param>
    /// <param name="pattern">The route prefix of the pages.</param>
    /// <param name="options">What the admitted users may see and do.</param>
    /// <returns>A builder for adding a policy, such as <c>RequireAuthorization("operators")</c>. Without a policy, only a browser on the
    /// same machine is admitted, and only in development.</returns>
    /// <example><code>
    /// app.MapShardForgeConsole("/shardforge", new() { AllowActions = true }).RequireAuthorization("operators");
    /// </code></example>
    public static IEndpointConventionBuilder MapShardForgeConsole(
        this IEndpointRouteBuilder endpoints, string pattern, ShardForgeConsoleOptions options)
    {
        ArgumentNullException.ThrowIfNull(endpoints);
        ArgumentNullException.ThrowIfNull(pattern);
        ArgumentNullException.ThrowIfNull(options);
        IServiceProvider services = endpoints.ServiceProvider;
        return Map(endpoints, pattern, options, () => services.GetRequiredService<ShardForgeCluster>().Admin);
    }

    /// <remarks>The node is resolved late, because resolving it opens it, and that belongs to the start of the host.</remarks>
    internal static RouteGroupBuilder Map(
        IEndpointRouteBuilder endpoints, string pattern, ShardForgeConsoleOptions options, Func<IClusterAdmin> admin)
    {
        ILogger logger = endpoints.ServiceProvider.GetRequiredService<ILoggerFactory>().CreateLogger("ShardForge.Console");
        IHostApplicationLifetime lifetime = endpoints.ServiceProvider.GetRequiredService<IHostApplicationLifetime>();
        TimeProvider time = endpoints.ServiceProvider.GetService<TimeProvider>() ?? TimeProvider.System;
        MetricHistory history = new();
        lifetime.ApplicationStarted.Register(() => _ = history.RunAsync(admin, time, lifetime.ApplicationStopping));
        ConsoleQueries queries = new(admin, options, history, time);
        ConsoleActions actions = new(admin, options, logger);
        SqlEditor editor = new(admin, options, actions, time);

        RouteGroupBuilder console = endpoints.MapGroup(pattern);
        console.AddEndpointFilter(static (context, next) =>
        {
            ConsolePages.SetHeaders(context.HttpContext);
            return ConsoleAccess.FindRefusal(context.HttpContext) is { } refusal ? new ValueTask<object?>(refusal) : next(context);
        });
        console.MapGet("/", ConsolePages.GetPage);
        console.MapGet("/data", ConsolePages.GetDataAsync);
        console.MapGet("/api/{name}", queries.GetAsync);
        console.MapPost("/actions/{name}", actions.RunAsync);
        console.MapPost("/sql/{mode}", editor.RunAsync);
        foreach ((string name, IResult file) in ConsolePages.Files)
            console.MapGet($"/{name}", () => file);
        return console;
    }
}
