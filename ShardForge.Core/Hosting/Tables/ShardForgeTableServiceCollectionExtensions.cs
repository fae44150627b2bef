using System.Diagnostics.CodeAnalysis;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting.Tables;

namespace ShardForge.Hosting;

/// <summary>Registers consumers and caches that follow the changes of a table (change data capture, CDC).</summary>
/// <remarks>
/// None of them ever stops the host. They wait for a table that is missing, follow one that is renamed, and are started again with a
/// growing delay if they fail. The cluster is <see cref="ClusterHealth.Degraded"/> while one keeps failing or waiting.
/// </remarks>
public static class ShardForgeTableServiceCollectionExtensions
{
    /// <summary>Adds a consumer that runs on every copy of the application, for state in that copy's memory.</summary>
    /// <typeparam name="TConsumer">The consumer. It gets a reset whenever the host starts, and then each change at least once.</typeparam>
    /// <param name="services">The application's services.</param>
    /// <param name="table">The name as in SQL, such as <c>shop.Products</c>. Capitals need no quotes.</param>
    /// <param name="options">The options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <example><code>builder.Services.AddShardForgeTableConsumer&lt;PriceTicker&gt;("Products");</code></example>
    public static IServiceCollection AddShardForgeTableConsumer<
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] TConsumer>(
        this IServiceCollection services, string table, TableConsumerOptions? options = null)
        where TConsumer : class, ITableConsumer
    {
        ArgumentNullException.ThrowIfNull(services);
        ConsumerRegistration consumer = Describe<TConsumer>($"{typeof(TConsumer).Name} of {table}", table, options);
        return services.AddSingleton<IHostedService>(provider => new LocalConsumerService(provider, consumer));
    }

    /// <summary>
    /// Adds a consumer that runs on exactly one copy of the application, and applies each change exactly once. It is called in an ambient
    /// transaction, in which what it writes to this cluster commits together with its position.
    /// </summary>
    /// <typeparam name="TConsumer">The consumer. It gets a reset when it runs for the first time, and if it has missed changes.</typeparam>
    /// <param name="services">The application's services.</param>
    /// <param name="table">The name as in SQL, such as <c>shop.Orders</c>. Capitals need no quotes.</param>
    /// <param name="name">The name under which the copies elect a leader, and the position is stored. Keep it across releases.</param>
    /// <param name="options">The options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <exception cref="InvalidOperationException">Another consumer has that name.</exception>
    /// <remarks>
    /// The transaction is <c>ReadCommitted</c>, and ignores <see cref="ShardForgeConfig.Enlist"/>. It covers keys, and either
    /// <see cref="ShardForgeCluster.Sql"/> or one connection of Npgsql or Entity Framework Core.
    /// </remarks>
    /// <example><code>builder.Services.AddShardForgeLeaderTableConsumer&lt;SalesTotals&gt;("Orders", "sales-totals");</code></example>
    public static IServiceCollection AddShardForgeLeaderTableConsumer<
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] TConsumer>(
        this IServiceCollection services, string table, string name, TableConsumerOptions? options = null)
        where TConsumer : class, ITableConsumer
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentException.ThrowIfNullOrEmpty(name);
        ConsumerRegistration consumer = Describe<TConsumer>(name, table, options);
        LeaderConsumerName taken = new(name);
        if (services.Any(service => !service.IsKeyedService && taken.Equals(service.ImplementationInstance)))
            throw new InvalidOperationException($"A consumer named \"{name}\" is registered already. Each needs a name of its own.");
        return services.AddSingleton(taken).AddSingleton<IHostedService>(provider => new LeaderConsumerService(provider, consumer));
    }

    /// <summary>Adds a <see cref="TableCache{TKey, TValue}"/> as a singleton, and the hosted service that keeps it current.</summary>
    /// <typeparam name="TKey">The type of the key column, or a tuple for several.</typeparam>
    /// <typeparam name="TValue">What is cached for a key. All callers share one instance, so it should be immutable.</typeparam>
    /// <param name="services">The application's services.</param>
    /// <param name="table">The name as in SQL, such as <c>shop.Products</c>. Capitals need no quotes.</param>
    /// <param name="load">Reads the value of a key, which must depend only on the table's rows with that key. It gets a service scope of
    /// its own, and runs outside the caller's transaction. A null result is cached too, and an exception is not.</param>
    /// <param name="options">The options, or null for the defaults.</param>
    /// <returns><paramref name="services"/>.</returns>
    /// <exception cref="InvalidOperationException">A cache with these two types is registered already.</exception>
    /// <example><code>
    /// builder.Services.AddShardForgeTableCache&lt;string, Product&gt;(
    ///     "Products", (services, id, token) => services.GetRequiredService&lt;Store&gt;().Products.FindAsync([id], token));
    /// </code></example>
    public static IServiceCollection AddShardForgeTableCache<TKey, TValue>(this IServiceCollection services, string table,
        Func<IServiceProvider, TKey, CancellationToken, ValueTask<TValue?>> load, TableCacheOptions? options = null)
        where TKey : notnull
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentException.ThrowIfNullOrEmpty(table);
        ArgumentNullException.ThrowIfNull(load);
        options ??= new TableCacheOptions();
        ArgumentNullException.ThrowIfNull(options.KeyColumns);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.Capacity, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.MaxStaleness, TimeSpan.FromMilliseconds(100));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(options.MaxStaleness, TimeSpan.FromDays(1));
        if (services.Any(static service => service.ServiceType == typeof(TableCache<TKey, TValue>)))
            throw new InvalidOperationException($"A cache of {typeof(TValue).Name} by {typeof(TKey).Name} is registered already.");
        services.AddSingleton(provider => new TableCache<TKey, TValue>(provider, load, options));
        return services.AddSingleton<IHostedService>(provider =>
            new TableCacheService(provider, table, options, provider.GetRequiredService<TableCache<TKey, TValue>>().Contents));
    }

    private static ConsumerRegistration Describe<[DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] TConsumer>(
        string name, string table, TableConsumerOptions? options)
        where TConsumer : class, ITableConsumer
    {
        ArgumentException.ThrowIfNullOrEmpty(table);
        options ??= new TableConsumerOptions();
        ArgumentOutOfRangeException.ThrowIfLessThan(options.BatchSize, 1);
        return new(name, table, options, static scoped => scoped.GetService<TConsumer>() is { } registered
            ? (registered, false) : (ActivatorUtilities.CreateInstance<TConsumer>(scoped), true));
    }
}
