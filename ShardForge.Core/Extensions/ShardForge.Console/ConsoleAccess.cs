using System.Net;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace ShardForge.WebConsole;

/// <summary>Authorizes access to the console: by the application's policy or, without one, for a local browser in development.</summary>
internal static class ConsoleAccess
{
    private static readonly string[] s_proxyHeaders = ["Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP"];

    public static IResult Closed { get; } = Results.Text(
        "The console is closed. Give it a policy: MapShardForgeConsole(...).RequireAuthorization(...).",
            statusCode: StatusCodes.Status403Forbidden);

    /// <remarks>
    /// If the endpoint has a policy, it has already been checked, because ASP.NET Core refuses to run such an endpoint without the
    /// authorization middleware.
    /// </remarks>
    public static bool IsOpen(HttpContext context)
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
