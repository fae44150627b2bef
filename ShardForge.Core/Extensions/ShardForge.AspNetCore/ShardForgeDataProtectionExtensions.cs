using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.DataProtection.XmlEncryption;
using ShardForge.AspNetCore.DataProtection;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Lets the copies of an application share their logins through the node that <c>AddShardForge</c> registers.</summary>
public static class ShardForgeDataProtectionExtensions
{
    /// <summary>
    /// Adds Data Protection, and stores its keys in the cluster, encrypted with the <c>ClusterSecret</c>. Copies that start together agree
    /// on the first key, so each accepts the cookies of the others.
    /// </summary>
    /// <param name="services">The application's services.</param>
    /// <param name="applicationName">The name for <c>SetApplicationName</c>. What one name has protected, no other can read.</param>
    /// <param name="database">
    /// The database whose programs share the keys. Null, the default, means that of the connection strings that <c>AddShardForge</c> has
    /// set, or else the default database.
    /// </param>
    /// <returns>The builder for further options, such as the lifetime of keys.</returns>
    /// <remarks>
    /// If the application also names another store, as with <c>PersistKeysToDbContext</c>, its keys are copied, and nothing is written
    /// there. The start of the host throws a <see cref="ShardForge.ConfigurationException"/> if a node with data has no secret, if none of
    /// its secrets decrypts the keys, or if its connection strings have several databases and <paramref name="database"/> is null.
    /// </remarks>
    /// <example><code>builder.Services.AddShardForgeDataProtection("shop");</code></example>
    public static IDataProtectionBuilder AddShardForgeDataProtection(
        this IServiceCollection services, string applicationName, string? database = null)
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentException.ThrowIfNullOrWhiteSpace(applicationName);
        if (database is not null)
            ArgumentException.ThrowIfNullOrWhiteSpace(database);
        services.AddSingleton(provider => new KeyRingStore(provider, applicationName, database)).AddHostedService<KeyRingCheck>();
        services.AddOptions<KeyManagementOptions>().PostConfigure<KeyRingStore>(static (options, store) =>
        {
            if (options.XmlRepository is not ClusterXmlRepository)
                options.XmlRepository = new ClusterXmlRepository(store, earlier: options.XmlRepository, options.AutoGenerateKeys);

            // The store encrypts all keys together. Without an encryptor, Data Protection would warn that they are plain text.
            options.XmlEncryptor ??= new NullXmlEncryptor();
        });
        return services.AddDataProtection().SetApplicationName(applicationName);
    }
}
