using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Node;

/// <summary>
/// Logs the settings that are valid, but may not mean what their writer intended, such as <c>00:30</c> and <c>~/data</c>.
/// </summary>
internal static class SettingWarnings
{
    /// <summary>Called before the settings are validated, because a misread value may be what is refused.</summary>
    public static void Log(ShardForgeConfig config)
    {
        foreach ((string setting, string warning) in config.Warnings)
            Warn(setting, warning);
        foreach ((string setting, string? path) in PathsOf(config))
        {
            if (SettingText.WarnAboutPath(path) is { } warning)
                Warn(setting, warning);
        }

        foreach (string path in config.ShardDirectories?.OfType<string>() ?? [])
        {
            if (SettingLists.DoubtPath(path) is { } doubt)
                Warn(nameof(config.ShardDirectories), $"'{path}' was read as one directory, although it {doubt}.");
        }

        if (config.StorageNodes is { } nodes && SettingLists.WarnAboutBlanks(nodes) is { } blank)
            Warn(nameof(config.StorageNodes), blank);

        void Warn(string setting, string warning) =>
            GuardedLoggers.Of(config.LoggerFactory).CreateLogger("ShardForge.Node").LogDoubtfulSetting(config.NodeId, setting, warning);
    }

    private static (string Setting, string? Path)[] PathsOf(ShardForgeConfig config) =>
    [
        (nameof(config.DataDirectory), config.DataDirectory),
        (nameof(config.LogDirectory), config.LogDirectory),
        (nameof(config.SocketDirectory), config.SocketDirectory),
        .. config.ShardDirectories?.Select(static path => (nameof(config.ShardDirectories), (string?)path)) ?? [],
        ("ColdStorage:Folder", config.ColdStorage?.Folder),
        ("Postgres:UnixSocketDirectory", config.Postgres?.UnixSocketDirectory),
        ("Postgres:CertificateFile", config.Postgres?.CertificateFile),
        ("Postgres:KeyFile", config.Postgres?.KeyFile),
        ("PeerTls:CertificateFile", config.PeerTls?.CertificateFile),
        ("PeerTls:KeyFile", config.PeerTls?.KeyFile),
        ("PeerTls:TrustedRootsFile", config.PeerTls?.TrustedRootsFile),
    ];
}
