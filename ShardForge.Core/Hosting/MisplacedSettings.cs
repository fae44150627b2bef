using Microsoft.Extensions.Configuration;

namespace ShardForge.Hosting;

/// <summary>Finds settings of the node outside its section, where they would be ignored, as after a brace that closes too early.</summary>
/// <remarks>
/// The rest of the configuration is the application's, so only what can hardly be its own counts:
/// <code>
/// Encryption:Passphrase            a section of ours beside ShardForge, all of whose keys are ours
/// StorageNodes                     the one list without which a node quietly starts a database of its own
/// ShardForge_StorageNodes          a setting with another separator than two underscores or a colon
/// Logging:ShardForge:Encryption    the section ShardForge inside another one
/// </code>
/// None of them counts if the section has that setting too, or has it as null. No value is read outside the section, because reading a
/// connection string opens its socket.
/// </remarks>
internal static class MisplacedSettings
{
    private const string Own = ShardForgeConfigurationExtensions.DefaultSection;
    private const int DepthMax = 3;

    private static readonly Dictionary<string, IEnumerable<string>> s_sections = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(ShardForgeConfig.Encryption)] = SettingsReader.Encryption.Keys,
        [nameof(ShardForgeConfig.PeerTls)] = SettingsReader.Tls.Keys,
        [nameof(ShardForgeConfig.Postgres)] = SettingsReader.Postgres.Keys,
        [nameof(ShardForgeConfig.ColdStorage)] = SettingsReader.ColdStorage.Keys,
        [nameof(ShardForgeConfig.Limits)] = SettingsReader.Limits.Keys,
        [nameof(ShardForgeConfig.StorageResources)] = SettingsReader.Resources.Keys,
    };

    /// <exception cref="ConfigurationException">A setting is in the wrong place.</exception>
    public static void Refuse(IConfiguration root)
    {
        IConfigurationSection own = root.GetSection(Own);
        foreach (IConfigurationSection other in root.GetChildren().Where(static each => !Is(each.Key, Own)))
        {
            if (other.Key.StartsWith(Own, StringComparison.OrdinalIgnoreCase) && other.Key[Own.Length..] is ['_' or '.', .. var name])
                Refuse(own, other, name);
            else if (s_sections.ContainsKey(other.Key) || Is(other.Key, nameof(ShardForgeConfig.BackupStores))
                || Is(other.Key, nameof(ShardForgeConfig.StorageNodes)))
                Refuse(own, other, other.Key);
            foreach (IConfigurationSection setting in FindNested(other, DepthMax))
                Refuse(own, setting, setting.Key);
        }
    }

    private static IEnumerable<IConfigurationSection> FindNested(IConfigurationSection section, int depth) =>
        Is(section.Key, Own) ? section.GetChildren()
        : depth == 0 ? [] : section.GetChildren().SelectMany(each => FindNested(each, depth - 1));

    private static void Refuse(IConfigurationSection own, IConfigurationSection found, string name)
    {
        // Applications have switches of their own, such as Features:ShardForge:Enabled.
        if (!SettingsReader.Node.ContainsKey(name) || Is(name, nameof(ShardForgeConfig.Enabled)) || !HasOwnKeys(found, name))
            return;
        bool isThere = KeysOf(own).Contains(name, StringComparer.OrdinalIgnoreCase) && (KeysOf(own.GetSection(name)) is not [_, ..] keys
            || KeysOf(found).All(key => keys.Contains(key, StringComparer.OrdinalIgnoreCase)));
        if (!isThere)
        {
            throw new ConfigurationException(name, $"{found.Path} is in the wrong place, and the node would run without it. Move it to "
                + $"{Own}:{name}, which is {Own}__{name} in the environment. If it is the application's own, rename it, or pass only "
                + $"GetSection(\"{Own}\") to Services.AddShardForge. Nothing was opened or changed.");
        }
    }

    private static bool HasOwnKeys(IConfigurationSection found, string name) =>
        Is(name, nameof(ShardForgeConfig.BackupStores))
            ? found.GetChildren().Any(static store => HasOnly(store, SettingsReader.BackupStore.Keys))
            : !s_sections.TryGetValue(name, out IEnumerable<string>? known) || HasOnly(found, known);

    private static bool HasOnly(IConfigurationSection section, IEnumerable<string> known) =>
        KeysOf(section) is [_, ..] keys && !keys.Except(known, StringComparer.OrdinalIgnoreCase).Any();

    private static string[] KeysOf(IConfigurationSection section) => [.. section.GetChildren().Select(static child => child.Key)];

    private static bool Is(string key, string name) => key.Equals(name, StringComparison.OrdinalIgnoreCase);
}
