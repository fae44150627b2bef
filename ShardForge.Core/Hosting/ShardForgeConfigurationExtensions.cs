using Microsoft.Extensions.Configuration;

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
    /// <exception cref="ConfigurationException">There is no such section, a key is unknown (the message has the nearest name), or a value
    /// is invalid.</exception>
    /// <remarks>Addresses are text, as <c>10.0.0.5:7400</c>. <c>docs/reference/settings.md</c> lists the format of each setting.</remarks>
    public static ShardForgeConfig GetShardForgeConfig(this IConfiguration configuration)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        ShardForgeConfig config = SettingsReader.Read(configuration as IConfigurationSection ?? configuration.GetSection(DefaultSection));
        return configuration is IConfigurationRoot root && IsSetToNull(root, $"{DefaultSection}:{nameof(config.Postgres)}")
            ? config with { Postgres = null } : config;
    }

    // A null in appsettings.Production.json does not hide the child keys in appsettings.json, so the providers are checked directly.
    private static bool IsSetToNull(IConfigurationRoot root, string path) =>
        root.Providers.LastOrDefault(source => source.TryGet(path, out _) || source.GetChildKeys([], path).Any()) is { } last
        && !last.GetChildKeys([], path).Any();
}
