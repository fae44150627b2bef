using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using ShardForge.WebConsole;

namespace Microsoft.AspNetCore.Builder;

/// <summary>Adds ShardForge's read-only web console to an ASP.NET Core application.</summary>
public static class ShardForgeConsoleExtensions
{
    /// <summary>Maps the read-only web console. The application must have registered a node with <c>AddShardForge</c>.</summary>
    /// <param name="endpoints">The application.</param>
    /// <param name="pattern">The route prefix of the pages.</param>
    /// <returns>A builder for adding a policy, such as <c>RequireAuthorization("operators")</c>. Without a policy, only a browser on the
    /// same machine is admitted, and only in development.</returns>
    public static IEndpointConventionBuilder MapShardForgeConsole(this IEndpointRouteBuilder endpoints, string pattern = "/shardforge")
    {
        ArgumentNullException.ThrowIfNull(endpoints);
        ArgumentNullException.ThrowIfNull(pattern);
        RouteGroupBuilder console = endpoints.MapGroup(pattern);
        console.AddEndpointFilter(static (context, next) =>
            ConsoleAccess.IsOpen(context.HttpContext) ? next(context) : new ValueTask<object?>(ConsoleAccess.Closed));
        console.MapGet("/", ConsolePages.GetPage);
        console.MapGet("/data", ConsolePages.GetDataAsync);
        console.MapGet("/console.js", static (HttpContext context) =>
            ConsolePages.GetFile(context, "console.js", "text/javascript; charset=utf-8"));
        console.MapGet("/console.css", static (HttpContext context) =>
            ConsolePages.GetFile(context, "console.css", "text/css; charset=utf-8"));
        return console;
    }
}
