using Grpc.AspNetCore.Server;
using Grpc.AspNetCore.Server.Model;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection.Extensions;
using ShardForge;
using ShardForge.TiKv;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;
using ShardForge.TiKv.Store;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Registers the gateway for TiKV's RawKV clients.</summary>
public static class ShardForgeTiKvServiceExtensions
{
    /// <summary>
    /// Registers the gateway, with the settings in the section <c>ShardForgeTiKv</c> of the application's configuration, if there is one.
    /// The application must also register a node with <c>AddShardForge</c>, and call <c>MapShardForgeTiKv</c>.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <returns>The same services.</returns>
    /// <remarks>An unknown or invalid setting makes <c>MapShardForgeTiKv</c> throw a <see cref="ConfigurationException"/>.</remarks>
    /// <example><code>
    /// builder.Services.AddShardForge(builder.Configuration).AddShardForgeTiKv();
    /// </code></example>
    public static IServiceCollection AddShardForgeTiKv(this IServiceCollection services)
    {
        ArgumentNullException.ThrowIfNull(services);
        services.TryAddSingleton(static provider => ShardForgeTiKvOptions.Read(provider.GetService<IConfiguration>()).Validate());
        if (services.Any(static service => service.ServiceType == typeof(GatewayService)))
            return services;
        services.AddMetrics().AddGrpc();
        services.AddOptions<GrpcServiceOptions<GatewayService>>().Configure<ShardForgeTiKvOptions>(static (grpc, options) =>
            (grpc.MaxReceiveMessageSize, grpc.MaxSendMessageSize) = (options.MessageBytesMax, null));
        return services
            .AddSingleton<GatewayMemory>().AddSingleton<GatewayMetrics>().AddSingleton<GatewayDirectory>().AddSingleton<PlacementDriver>()
            .AddSingleton<RawStore>().AddSingleton<CommandRunner>().AddSingleton<GatewayService>().AddSingleton<GatewayMethods>()
            .AddSingleton<IServiceMethodProvider<GatewayService>>(static provider => provider.GetRequiredService<GatewayMethods>())
            .AddSingleton<ScanSplits>().AddSingleton<CallDeadline>().AddSingleton<OpenStreams>().AddHostedService<GatewayRegistration>();
    }

    /// <summary>
    /// Registers the gateway with the given settings, and ignores those in the configuration. The application must also register a node
    /// with <c>AddShardForge</c>, and call <c>MapShardForgeTiKv</c>.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="options">The gateway's address and limits.</param>
    /// <returns>The same services.</returns>
    /// <exception cref="ConfigurationException">A setting is out of range.</exception>
    public static IServiceCollection AddShardForgeTiKv(this IServiceCollection services, ShardForgeTiKvOptions options)
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentNullException.ThrowIfNull(options);
        return services.AddSingleton(options.Validate()).AddShardForgeTiKv();
    }
}
