using Microsoft.Extensions.Configuration;
using ShardForge.Backup;

namespace ShardForge.Hosting;

/// <summary>
/// Reads a node's settings from the application's configuration: <c>appsettings.json</c>, environment variables, the command line or any
/// other source.
/// </summary>
public static class ShardForgeConfigurationExtensions
{
    /// <summary>The name of the section that is read when the root configuration is passed.</summary>
    public const string DefaultSection = "ShardForge";

    /// <summary>
    /// Reads the settings. Each key is the name of a property of <see cref="ShardForgeConfig"/>; a missing key keeps its default.
    /// </summary>
    /// <param name="configuration">The section with the settings, or the root configuration, in which case <see cref="DefaultSection"/> is
    /// read.</param>
    /// <exception cref="ConfigurationException">There is no such section, a key is unknown (the message has the nearest name), a value
    /// is invalid, or a setting is given in two forms or outside the section.</exception>
    /// <remarks>Addresses are text, as <c>10.0.0.5:7400</c>. <c>docs/reference/settings.md</c> lists the format of each setting.</remarks>
    public static ShardForgeConfig GetShardForgeConfig(this IConfiguration configuration)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        if (configuration is not IConfigurationSection)
            MisplacedSettings.Refuse(configuration);
        ShardForgeConfig config = SettingsReader.Read(configuration as IConfigurationSection ?? configuration.GetSection(DefaultSection),
            [.. (configuration as IConfigurationRoot)?.Providers ?? []]);
        return configuration is IConfigurationRoot root && IsSetToNull(root, $"{DefaultSection}:{nameof(config.Postgres)}")
            ? config with { Postgres = null } : config;
    }

    /// <summary>Returns a configuration in which each backup store that has an <see cref="BackupStoreOptions.Address"/> is open.</summary>
    /// <param name="config">The settings, usually from <see cref="GetShardForgeConfig"/>.</param>
    /// <param name="open">Creates the store for an address. The node does not dispose of it.</param>
    /// <example><code>configuration.GetShardForgeConfig().OpenBackupStores(address => new S3ObjectStore(address))</code></example>
    public static ShardForgeConfig OpenBackupStores(this ShardForgeConfig config, Func<string, IObjectStore> open)
    {
        ArgumentNullException.ThrowIfNull(config);
        ArgumentNullException.ThrowIfNull(open);
        return config with
        {
            BackupStores = config.BackupStores.ToDictionary(static each => each.Key,
                each => each.Value is { Address: { } address, Store: null } ? each.Value with { Store = open(address) } : each.Value,
                StringComparer.Ordinal),
        };
    }

    /// <summary>Returns a configuration in which the store that <see cref="ColdStorageOptions.Address"/> names is open.</summary>
    /// <param name="config">The settings. They are returned unchanged if they have no such address.</param>
    /// <param name="open">Creates the store for an address. The node does not dispose of it.</param>
    /// <example><code>configuration.GetShardForgeConfig().OpenColdStore(address => new S3ObjectStore(address))</code></example>
    public static ShardForgeConfig OpenColdStore(this ShardForgeConfig config, Func<string, IObjectStore> open)
    {
        ArgumentNullException.ThrowIfNull(config);
        ArgumentNullException.ThrowIfNull(open);
        return config.ColdStorage is { Address: { } address, Store: null } cold
            ? config with { ColdStorage = cold with { Store = open(address) } }
            : config;
    }

    // A null in appsettings.Production.json does not hide the child keys in appsettings.json, so the providers are checked directly.
    private static bool IsSetToNull(IConfigurationRoot root, string path) =>
        root.Providers.LastOrDefault(source => source.TryGet(path, out _) || source.GetChildKeys([], path).Any()) is { } last
        && !last.GetChildKeys([], path).Any();
}
