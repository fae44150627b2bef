using Microsoft.Extensions.Configuration;

namespace ShardForge.Hosting;

/// <summary>
/// A node's settings from <c>appsettings.json</c>, environment variables, the command line: whatever an application's configuration is made
/// of.
/// </summary>
public static class ShardForgeConfigurationExtensions
{
    /// <summary>The section that is read where the whole configuration is given.</summary>
    public const string DefaultSection = "ShardForge";

    /// <summary>
    /// Reads the settings. Each key is the name of a property of <see cref="ShardForgeConfig"/>; what is not there keeps its default.
    /// </summary>
    /// <param name="configuration">The section with the settings, or the whole configuration: then its section
    /// <see cref="DefaultSection"/>.</param>
    /// <exception cref="ConfigurationException">There is no such section, a key is no setting (the message has the nearest name), or a
    /// value is not understood.</exception>
    /// <remarks>Addresses are text, as <c>10.0.0.5:7400</c>. <c>docs/reference/settings.md</c> has a table of what is written
    /// how.</remarks>
    public static ShardForgeConfig GetShardForgeConfig(this IConfiguration configuration)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        ShardForgeConfig config = SettingsReader.Read(configuration as IConfigurationSection ?? configuration.GetSection(DefaultSection));
        return configuration is IConfigurationRoot root && IsSetToNull(root, $"{DefaultSection}:{nameof(config.Postgres)}")
            ? config with { Postgres = null } : config;
    }

    // A null in appsettings.Production.json does not hide the keys that appsettings.json has below it, so the sources are asked.
    private static bool IsSetToNull(IConfigurationRoot root, string path) =>
        root.Providers.LastOrDefault(source => source.TryGet(path, out _) || source.GetChildKeys([], path).Any()) is { } last
        && !last.GetChildKeys([], path).Any();
}
