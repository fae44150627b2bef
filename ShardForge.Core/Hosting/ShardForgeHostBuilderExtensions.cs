using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting.Connections;

namespace ShardForge.Hosting;

/// <summary>Gives an application its database under <c>ConnectionStrings</c>, with one call on the host's builder.</summary>
public static class ShardForgeHostBuilderExtensions
{
    /// <summary>
    /// Registers a node with the settings of the section <c>ShardForge</c>, and sets <c>ConnectionStrings:{name}</c> to a string with which
    /// Npgsql reaches it. Call it after adding the application's configuration sources, and before the string is read.
    /// </summary>
    /// <param name="builder">The host's builder.</param>
    /// <param name="name">The name of the connection string. Call the method once for each name.</param>
    /// <param name="database">The database, or null for that of the replaced string, or else the default one.</param>
    /// <param name="options">The hosting options, or null for the defaults. Those of the first call apply.</param>
    /// <returns><paramref name="builder"/>.</returns>
    /// <exception cref="ConfigurationException">There is no such section, a key is unknown, or a value is invalid.</exception>
    /// <remarks>
    /// The string works at once, also before the host is built or started. It can be stored: it is the same after a restart and on every
    /// copy of the application, and has no password. Only the user of the process can connect with it. It keeps the <c>Username</c>, the
    /// <c>Database</c> and options such as <c>Search Path</c> of the string that it replaces. A missing database is created, and so is a
    /// missing role, as its owner. Without a user, or with <c>postgres</c>, it connects as the superuser. A node that
    /// <c>builder.Services.AddShardForge</c> has registered before is used as it is.
    /// </remarks>
    /// <example>
    /// <code>
    /// builder.AddShardForge("Shop");
    /// builder.Services.AddDbContext&lt;Shop&gt;(options => options.UseNpgsql(builder.Configuration.GetConnectionString("Shop")));
    /// </code>
    /// </example>
    public static IHostApplicationBuilder AddShardForge(
        this IHostApplicationBuilder builder, string name, string? database = null, ShardForgeHostingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        Check(name, database);
        HostedDatabase hosted = FindIn(builder.Properties, () => builder.Configuration, builder.Environment);
        ConnectionStringSource source = hosted.AddName(name, database);
        hosted.Register(builder.Services, options);
        builder.Configuration.Add(source);
        return builder;
    }

    /// <summary>
    /// Does the same as <see cref="AddShardForge"/> for an application that has an <see cref="IHostBuilder"/>, as with a class
    /// <c>Startup</c>.
    /// </summary>
    /// <inheritdoc cref="AddShardForge"/>
    /// <example><code>
    /// Host.CreateDefaultBuilder(args).UseShardForge("Shop").ConfigureWebHostDefaults(web => web.UseStartup&lt;Startup&gt;());
    /// </code></example>
    public static IHostBuilder UseShardForge(
        this IHostBuilder builder, string name, string? database = null, ShardForgeHostingOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        Check(name, database);
        return builder.ConfigureAppConfiguration((context, sources) => sources.Add(Find(context).AddName(name, database)))
            .ConfigureServices((context, services) => Find(context).Register(services, options));

        static HostedDatabase Find(HostBuilderContext context) =>
            FindIn(context.Properties, () => context.Configuration, context.HostingEnvironment);
    }

    private static void Check(string name, string? database)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(name);
        if (database is not null)
            ArgumentException.ThrowIfNullOrWhiteSpace(database);
    }

    private static HostedDatabase FindIn(IDictionary<object, object> properties, Func<IConfiguration> configuration, IHostEnvironment host)
    {
        if (!properties.TryGetValue(typeof(HostedDatabase), out object? found))
            properties[typeof(HostedDatabase)] = found = new HostedDatabase(configuration, host);
        return (HostedDatabase)found;
    }
}
