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
    /// callers with a client certificate that the application accepts, and with <see cref="ShardForgeTiKvOptions.TrustLocal"/> those on
    /// the same machine. The application does not start if its gateway can admit nobody.</returns>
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
        ShardForgeTiKvOptions options = endpoints.ServiceProvider.GetRequiredService<ShardForgeTiKvOptions>();
        IEndpointConventionBuilder gateway = endpoints.MapGrpcService<GatewayService>().WithMetadata(options);
        gateway.Add(endpoint =>
        {
            RequestDelegate next = endpoint.RequestDelegate!;
            endpoint.RequestDelegate = context => CallAdmission.InvokeAsync(context, next, memory, deadline, options.TrustLocal);
        });
        return gateway;
    }
}
