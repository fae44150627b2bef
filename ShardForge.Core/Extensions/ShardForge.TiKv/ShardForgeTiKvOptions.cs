using Microsoft.Extensions.Configuration;

namespace ShardForge.TiKv;

/// <summary>The settings of the gateway for TiKV's clients. In a file, they are in the section <c>ShardForgeTiKv</c>.</summary>
public sealed record ShardForgeTiKvOptions
{
    private const string Section = "ShardForgeTiKv";

    /// <summary>
    /// The URL at which clients reach this node's gateway, such as <c>https://n1.example:2379</c>. With null, the default, it is the web
    /// server's HTTP/2 endpoint. Set it behind NAT, if certificates name hosts, or if the server has several such endpoints.
    /// </summary>
    public Uri? AdvertisedUrl { get; init; }

    /// <summary>
    /// Whether callers on this machine are admitted without a credential, so that each of its users can read and write all keys. A call
    /// that a proxy has marked as forwarded is not local. Default false.
    /// </summary>
    public bool TrustLocal { get; init; }

    /// <summary>The largest request, and the most keys and values in one answer, in bytes. From 1 KiB to 512 MiB; default 64 MiB.</summary>
    public int MessageBytesMax { get; init; } = 64 * 1024 * 1024;

    /// <summary>
    /// The memory for the requests and unsent answers of all calls together, in bytes, not counting the first MiB of each call. It must be
    /// at least four times <see cref="MessageBytesMax"/>. With null, the default, it is exactly that.
    /// </summary>
    public long? MemoryBytesMax { get; init; }

    /// <summary>
    /// The most unanswered commands of one <c>BatchCommands</c> stream. Further commands wait. From 1 to 65,536; default 1,024.
    /// </summary>
    public int StreamCommandsMax { get; init; } = 1024;

    /// <summary>
    /// Whether the gateway answers <c>grpc.health.v1.Health/Check</c>, which clients need to fail over. Turn it off if the application maps
    /// its own gRPC health service. Default true.
    /// </summary>
    public bool MapHealthService { get; init; } = true;

    internal long MemoryBytes => MemoryBytesMax ?? 4L * MessageBytesMax;

    /// <exception cref="ConfigurationException">A setting is unknown or cannot be parsed.</exception>
    internal static ShardForgeTiKvOptions Read(IConfiguration? configuration)
    {
        ShardForgeTiKvOptions options = new();
        foreach (IConfigurationSection setting in configuration?.GetSection(Section).GetChildren() ?? [])
        {
            try
            {
                options = setting.Value is null && !setting.GetChildren().Any() ? options : options.With(setting.Key, setting.Value ?? "");
            }
            catch (FormatException error)
            {
                throw new ConfigurationException(setting.Key, $"{setting.Path} cannot be '{setting.Value}': {error.Message}", error);
            }
        }

        return options;
    }

    /// <exception cref="ConfigurationException">A setting is out of range.</exception>
    internal ShardForgeTiKvOptions Validate()
    {
        Require(AdvertisedUrl is null or { IsAbsoluteUri: true, Scheme: "http" or "https", PathAndQuery: "/", UserInfo: "" },
            nameof(AdvertisedUrl), "must be a URL without a path, such as https://n1.example:2379.");
        Require(MessageBytesMax is >= 1024 and <= 512 * 1024 * 1024, nameof(MessageBytesMax), "must be from 1 KiB to 512 MiB.");
        Require(MemoryBytes >= 4L * MessageBytesMax, nameof(MemoryBytesMax), $"must be at least four times {nameof(MessageBytesMax)}.");
        Require(StreamCommandsMax is >= 1 and <= 65_536, nameof(StreamCommandsMax), "must be from 1 to 65,536.");
        return this;

        static void Require(bool isValid, string setting, string rule)
        {
            if (!isValid)
                throw new ConfigurationException(setting, $"{Section}:{setting} {rule}");
        }
    }

    private ShardForgeTiKvOptions With(string key, string text)
    {
        return Is(nameof(AdvertisedUrl)) ? this with { AdvertisedUrl = new Uri(text) }
            : Is(nameof(TrustLocal)) ? this with { TrustLocal = SettingText.ParseSwitch(text) }
            : Is(nameof(MessageBytesMax)) ? this with { MessageBytesMax = SettingText.ParseBytes<int>(text) }
            : Is(nameof(MemoryBytesMax)) ? this with { MemoryBytesMax = SettingText.ParseSize(text) }
            : Is(nameof(StreamCommandsMax)) ? this with { StreamCommandsMax = SettingText.ParseCount(text) }
            : Is(nameof(MapHealthService)) ? this with { MapHealthService = SettingText.ParseSwitch(text) }
            : throw new ConfigurationException(key, $"{Section}:{key} is not a setting. The settings are {nameof(AdvertisedUrl)}, "
                + $"{nameof(TrustLocal)}, {nameof(MessageBytesMax)}, {nameof(MemoryBytesMax)}, {nameof(StreamCommandsMax)} and "
                + $"{nameof(MapHealthService)}.");

        bool Is(string setting) => key.Equals(setting, StringComparison.OrdinalIgnoreCase);
    }
}
