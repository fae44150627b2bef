using System.Net;
using System.Security.Claims;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace ShardForge.WebConsole;

/// <summary>Authorizes access to the console: by the application's policy or, without one, for a local browser in development.</summary>
internal static class ConsoleAccess
{
    private static readonly string[] s_proxyHeaders = ["Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP"];

    /// <summary>Returns the answer to a request that must not be served, or null.</summary>
    public static IResult? FindRefusal(HttpContext context)
    {
        if (!IsOpen(context))
            return Forbid("The console is closed. Give it a policy: MapShardForgeConsole(...).RequireAuthorization(...).");
        return HttpMethods.IsGet(context.Request.Method) || RequestToken.IsValid(context.Request) ? null
            : Forbid("The request did not come from the console's own page. Reload the page. Nothing was changed.");
    }

    public static IResult Forbid(string why) => Results.Text(why, statusCode: StatusCodes.Status403Forbidden);

    /// <summary>The name under which a user's actions are recorded.</summary>
    public static string UserOf(HttpContext context)
    {
        string name = context.User.Identity?.Name ?? context.User.FindFirstValue(ClaimTypes.NameIdentifier)
            ?? context.User.FindFirstValue("sub") ?? $"anonymous at {context.Connection.RemoteIpAddress}";
        return name.ReplaceLineEndings(" ");
    }

    /// <remarks>
    /// If the endpoint has a policy, it has already been checked, because ASP.NET Core refuses to run such an endpoint without the
    /// authorization middleware.
    /// </remarks>
    private static bool IsOpen(HttpContext context)
    {
        EndpointMetadataCollection? metadata = context.GetEndpoint()?.Metadata;
        if (metadata?.GetMetadata<IAuthorizeData>() is not null && metadata.GetMetadata<IAllowAnonymous>() is null)
            return true;

        // Behind a proxy every caller looks local. The host name is checked against DNS rebinding.
        return context.RequestServices.GetRequiredService<IHostEnvironment>().IsDevelopment()
            && context.Connection.RemoteIpAddress is { } caller && IPAddress.IsLoopback(caller)
            && !s_proxyHeaders.Any(context.Request.Headers.ContainsKey)
            && (context.Request.Host.Host == "localhost"
                || (IPAddress.TryParse(context.Request.Host.Host.Trim('[', ']'), out IPAddress? host) && IPAddress.IsLoopback(host)));
    }
}
