using Microsoft.AspNetCore.OutputCaching;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection.Extensions;
using ShardForge.AspNetCore;
using ShardForge.AspNetCore.Caching;
using ShardForge.AspNetCore.SignalR;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Lets the copies of an application share messages and caches through the node that <c>AddShardForge</c> registers.</summary>
public static class ShardForgeAspNetCoreExtensions
{
    /// <summary>Delivers the messages of all hubs to the clients of all copies, in order and also across a failover.</summary>
    /// <param name="signalR">The result of <c>AddSignalR</c>.</param>
    /// <param name="database">
    /// The database whose programs share their hubs. Null, the default, means all databases of the connection strings that
    /// <c>AddShardForge</c> has set, or else the default database.
    /// </param>
    /// <returns><paramref name="signalR"/>.</returns>
    /// <remarks>Programs of one cluster share a hub if they have the same databases, and its class has the same full name.</remarks>
    /// <example><code>builder.Services.AddSignalR().AddShardForgeBackplane();</code></example>
    public static ISignalRServerBuilder AddShardForgeBackplane(this ISignalRServerBuilder signalR, string? database = null)
    {
        ArgumentNullException.ThrowIfNull(signalR);
        if (database is not null)
            ArgumentException.ThrowIfNullOrWhiteSpace(database);
        signalR.Services.AddSingleton(new BackplaneScope(database));
        signalR.Services.TryAddSingleton<SharedKeys>();
        signalR.Services.AddSingleton(typeof(HubLifetimeManager<>), typeof(ClusterHubLifetimeManager<>));
        return signalR;
    }

    /// <summary>Adds output caching, with one store for all copies. Evicting a tag on one copy evicts it for all.</summary>
    /// <param name="services">The application's services.</param>
    /// <param name="configure">Sets the policies, as for <c>AddOutputCache</c>.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <example><code>builder.Services.AddShardForgeOutputCache();</code></example>
    public static IServiceCollection AddShardForgeOutputCache(
        this IServiceCollection services, Action<OutputCacheOptions>? configure = null)
    {
        ArgumentNullException.ThrowIfNull(services);
        services.TryAddSingleton<SharedKeys>();
        services.TryAddSingleton<RequestTimestamps>();
        services.AddOptions<OutputCacheOptions>().PostConfigure<RequestTimestamps>(static (options, last) => options.AddBasePolicy(last));
        return services.AddHttpContextAccessor().AddOutputCache(configure ?? (static _ => { }))
            .Replace(ServiceDescriptor.Singleton<IOutputCacheStore, ClusterOutputCacheStore>());
    }

    /// <summary>
    /// Adds a <see cref="HybridCache"/> whose second level is the cluster. Setting or removing a key, or removing a tag, also reaches the
    /// memory of the other copies.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="configure">Sets the defaults and limits, as for <c>AddHybridCache</c>.</param>
    /// <returns>The builder that adds serializers.</returns>
    /// <example><code>builder.Services.AddShardForgeHybridCache();</code></example>
    public static IHybridCacheBuilder AddShardForgeHybridCache(
        this IServiceCollection services, Action<HybridCacheOptions>? configure = null)
    {
        ArgumentNullException.ThrowIfNull(services);
        services.TryAddSingleton<SharedKeys>();
        IHybridCacheBuilder builder = services.AddHybridCache(configure ?? (static _ => { }));
        services.Replace(ServiceDescriptor.Singleton<HybridCache, ClusterHybridCache>());
        return builder;
    }
}
