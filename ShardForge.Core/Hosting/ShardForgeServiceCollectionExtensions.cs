using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using System.Diagnostics.Metrics;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Hosting.Connections;
using ShardForge.Hosting.Tables;
using ShardForge.Node;
using ShardForge.Sql;

namespace ShardForge.Hosting;

/// <summary>Registers a node for dependency injection in an application built on <c>Microsoft.Extensions.Hosting</c>.</summary>
public static class ShardForgeServiceCollectionExtensions
{
    internal static ServiceDescriptor DataSourceOfNode { get; } =
        ServiceDescriptor.Singleton<DbDataSource>(static provider => provider.GetRequiredService<ShardForgeDataSource>());

    /// <summary>
    /// Registers one node: <see cref="ShardForgeCluster"/>, <see cref="ITransactionalStore"/>, <see cref="IKeyValueStore"/> and
    /// <see cref="ShardForgeDataSource"/> as singletons, opened and stopped with the host. The data source is also the
    /// <see cref="DbDataSource"/>, unless the application has registered one before.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="config">The node's settings. Without a <see cref="ShardForgeConfig.LoggerFactory"/> it gets the application's.</param>
    /// <param name="options">The hosting options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <exception cref="InvalidOperationException">A node is registered already: the container holds one shared node.</exception>
    /// <remarks>
    /// The node is open and serves before any hosted service starts, and is stopped after all of them have stopped, whatever the order of
    /// registration. Code that resolves it earlier, such as a hosted service's constructor, gets an open node whose operations wait until
    /// it serves. A setting that cannot be used fails the start of the host with <see cref="ConfigurationException"/>.
    /// </remarks>
    public static IServiceCollection AddShardForge(
        this IServiceCollection services, ShardForgeConfig config, ShardForgeHostingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(config);
        return services.AddShardForge(_ => config, options).AddSingleton(new ClusterNameInCode(config.ClusterName));
    }

    /// <summary>
    /// Registers one node with the settings of <c>appsettings.json</c>, environment variables, the command line. See
    /// <see cref="AddShardForge(IServiceCollection, ShardForgeConfig, ShardForgeHostingOptions?)"/>.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="configuration">The section with the settings, or the root configuration, in which case the section <c>ShardForge</c> is
    /// read. It is checked during this call, and read again when the node opens, so that a test host can still change it.</param>
    /// <param name="options">The hosting options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <exception cref="ConfigurationException">There is no such section, a key is unknown (the message has the nearest name), or a value
    /// is invalid.</exception>
    /// <exception cref="InvalidOperationException">A node is registered already.</exception>
    /// <example>
    /// <code>
    /// builder.Services.AddShardForge(builder.Configuration);
    /// </code>
    /// </example>
    public static IServiceCollection AddShardForge(
        this IServiceCollection services, IConfiguration configuration, ShardForgeHostingOptions? options = null)
    {
        _ = configuration.GetShardForgeConfig();
        return services.AddShardForge(_ => configuration.GetShardForgeConfig(), options);
    }

    /// <summary>
    /// Registers one node with settings that are created from other services. See
    /// <see cref="AddShardForge(IServiceCollection, ShardForgeConfig, ShardForgeHostingOptions?)"/>.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="configure">Creates the settings, once, from the container's services (configuration, options, other services).</param>
    /// <param name="options">The hosting options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <exception cref="InvalidOperationException">A node is registered already.</exception>
    public static IServiceCollection AddShardForge(
        this IServiceCollection services, Func<IServiceProvider, ShardForgeConfig> configure, ShardForgeHostingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentNullException.ThrowIfNull(configure);
        foreach (ServiceDescriptor service in services)
        {
            if (service.ServiceType == typeof(ShardForgeCluster))
                throw new InvalidOperationException(
                    "A ShardForge node is registered already; a process shares one. Open further ones with ShardForgeCluster.Open.");
        }

        return services.AddNode(provider => provider.OpenNode(configure(provider)), options);
    }

    internal static ShardForgeCluster OpenNode(this IServiceProvider provider, ShardForgeConfig config) =>
        Open(WithDefaults(config, provider), provider.GetService<IMeterFactory>());

    internal static ShardForgeCluster Open(ShardForgeConfig config, IMeterFactory? meters)
    {
        config = BuildRun.Reduce(config);
        bool isNew = !Path.Exists(config.DataDirectory);
        ShardForgeCluster node = ShardForgeCluster.Open(config, NodeEnvironment.Default with { Meters = meters });

        // A relative directory is in a developer's source tree. One that existed may have other files than the node's.
        if (isNew && !Path.IsPathRooted(config.DataDirectory) && Directory.Exists(config.DataDirectory))
            HideFromGit(config.DataDirectory);
        return node;
    }

    private static void HideFromGit(string directory)
    {
        try
        {
            File.WriteAllText(Path.Combine(directory, ".gitignore"), "*\n");
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The node does not need the file.
        }
    }

    internal static IServiceCollection AddNode(
        this IServiceCollection services, Func<IServiceProvider, ShardForgeCluster> open, ShardForgeHostingOptions? options)
    {
        services.AddSingleton(provider =>
        {
            ShardForgeCluster node = open(provider);
            node.Ambient.MayEnlist = provider.GetServices<LeaderConsumerName>().Any();
            return provider.GetRequiredService<OpenedNode>().Node = node;
        });
        services.AddPartsOfNode();
        services.AddSingleton<IHostedService>(provider =>
            new NodeHostedService(provider, options ?? new ShardForgeHostingOptions()));
        return services;
    }

    /// <summary>
    /// Adds a hosted service that runs on exactly one copy of the application, and moves to another if that copy stops or fails. Once it is
    /// deposed it cannot commit; see <see cref="ShardForgeCluster.RunAsLeaderAsync"/>.
    /// </summary>
    /// <typeparam name="TService">The service. Each term gets a new instance, in a service scope of its own.</typeparam>
    /// <param name="services">The application's services.</param>
    /// <param name="name">The name under which the copies elect a leader, and which the cluster's status shows. Keep it across
    /// releases.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <remarks>An exception never stops the host. A service that keeps failing makes the cluster <c>Degraded</c>.</remarks>
    /// <example><code>builder.Services.AddShardForgeLeaderService&lt;InvoiceSender&gt;("invoices");</code></example>
    public static IServiceCollection AddShardForgeLeaderService<
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] TService>(
        this IServiceCollection services, string name)
        where TService : class, IHostedService
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentException.ThrowIfNullOrEmpty(name);
        return services.AddSingleton<IHostedService>(provider =>
            new LeaderHostedService(provider, name, static scoped => ActivatorUtilities.CreateInstance<TService>(scoped)));
    }

    /// <summary>Registers the other types under which the container's <see cref="ShardForgeCluster"/> is known.</summary>
    internal static void AddPartsOfNode(this IServiceCollection services)
    {
        services.TryAddSingleton<OpenedNode>();
        services.AddSingleton<IKeyValueStore>(ResolveDisposable);
        services.AddSingleton<ITransactionalStore>(ResolveDisposable);
        services.AddSingleton(static provider => provider.GetRequiredService<ShardForgeCluster>().Sql);
        services.TryAdd(DataSourceOfNode);

        // A container disposes whatever a factory returns, which must not stop a node that it was given.
        static ShardForgeCluster ResolveDisposable(IServiceProvider provider)
        {
            ShardForgeCluster node = provider.GetRequiredService<ShardForgeCluster>();
            return node == provider.GetRequiredService<OpenedNode>().Node ? node : node.Lend();
        }
    }

    private static ShardForgeConfig WithDefaults(ShardForgeConfig config, IServiceProvider provider) =>
        config.LoggerFactory is not null ? config : config with { LoggerFactory = provider.GetService<ILoggerFactory>() };
}
