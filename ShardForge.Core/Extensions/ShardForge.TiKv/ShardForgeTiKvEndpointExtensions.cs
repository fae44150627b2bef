using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using ShardForge;
using ShardForge.TiKv;
using ShardForge.TiKv.Calls;

namespace Microsoft.AspNetCore.Builder;

/// <summary>Adds the gateway for TiKV's RawKV clients to an ASP.NET Core application.</summary>
public static class ShardForgeTiKvEndpointExtensions
{
    /// <summary>
    /// Maps the gRPC services of TiKV's store and placement driver (PD). The web server needs an endpoint with HTTP/2, whose address is
    /// the PD address for clients.
    /// </summary>
    /// <param name="endpoints">The application, which has called <c>AddShardForgeTiKv</c>.</param>
    /// <returns>A builder for adding a policy, such as <c>RequireAuthorization("services")</c>. Without a policy, the gateway admits
    /// callers on the same machine, and callers with a client certificate that the web server has accepted.</returns>
    /// <exception cref="ConfigurationException">A setting in the section <c>ShardForgeTiKv</c> is unknown or invalid.</exception>
    /// <exception cref="InvalidOperationException"><c>AddShardForgeTiKv</c> was not called.</exception>
    /// <example><code>
    /// app.MapShardForgeTiKv().RequireAuthorization("services");
    /// </code></example>
    public static IEndpointConventionBuilder MapShardForgeTiKv(this IEndpointRouteBuilder endpoints)
    {
        ArgumentNullException.ThrowIfNull(endpoints);
        GatewayMemory memory = endpoints.ServiceProvider.GetService<GatewayMemory>()
            ?? throw new InvalidOperationException("Call builder.Services.AddShardForgeTiKv() before MapShardForgeTiKv().");
        CallDeadline deadline = endpoints.ServiceProvider.GetRequiredService<CallDeadline>();
        IEndpointConventionBuilder gateway = endpoints.MapGrpcService<GatewayService>();
        gateway.Add(endpoint =>
        {
            RequestDelegate next = endpoint.RequestDelegate!;
            endpoint.RequestDelegate = context => CallAdmission.InvokeAsync(context, next, memory, deadline);
        });
        return gateway;
    }
}
