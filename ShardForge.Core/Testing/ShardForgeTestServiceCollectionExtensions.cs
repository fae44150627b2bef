using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using ShardForge.Common;
using ShardForge.Hosting;

namespace ShardForge.Testing;

/// <summary>Gives a test host, such as that of a <c>WebApplicationFactory</c>, a database of its own.</summary>
public static class ShardForgeTestServiceCollectionExtensions
{
    /// <summary>
    /// Replaces the application's node by a new copy of a template, which is dropped when the host is disposed. Hosts on different copies
    /// share no rows, table feeds or leaders. The copy is registered as a <see cref="ShardForgeTestDatabase"/>.
    /// </summary>
    /// <param name="services">The services, after the application has called <c>AddShardForge</c>. That node is never opened.</param>
    /// <param name="template">The migrated database.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <example><code>
    /// factory.WithWebHostBuilder(host => host.ConfigureTestServices(services => services.AddShardForgeTestDatabase(Template)));
    /// </code></example>
    public static IServiceCollection AddShardForgeTestDatabase(this IServiceCollection services, ShardForgeTestTemplate template)
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentNullException.ThrowIfNull(template);
        return services.AddSingleton(_ => Blocking.Run(() => template.CreateDatabaseAsync())).UseNodeOfDatabase();
    }

    /// <summary>
    /// Replaces the application's node by a database that the test has created, and disposes. Several hosts on it are like several copies
    /// of the application.
    /// </summary>
    /// <param name="services">The services, after the application has called <c>AddShardForge</c>. That node is never opened.</param>
    /// <param name="database">The test's database.</param>
    /// <returns><paramref name="services"/>.</returns>
    public static IServiceCollection AddShardForgeTestDatabase(this IServiceCollection services, ShardForgeTestDatabase database)
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentNullException.ThrowIfNull(database);
        return services.AddSingleton(database).UseNodeOfDatabase();
    }

    private static IServiceCollection UseNodeOfDatabase(this IServiceCollection services)
    {
        if (!services.Any(static service => service.ServiceType == typeof(OpenedNode)))
            services.AddPartsOfNode();
        return services.RemoveAll<ShardForgeCluster>()
            .AddSingleton(static provider => provider.GetRequiredService<ShardForgeTestDatabase>().Node);
    }
}
