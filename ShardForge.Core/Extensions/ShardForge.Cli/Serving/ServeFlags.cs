using System.CommandLine;
using System.Net;
using Microsoft.Extensions.Configuration;
using ShardForge.Backup;
using ShardForge.Cli.Commands;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Cli.Serving;

/// <summary>The flags of <c>serve</c> that are settings of the node. Flags override the environment, which overrides the file.</summary>
/// <remarks>Passwords and the cluster's secret have no flags, because every user of a machine can read a command line.</remarks>
internal sealed class ServeFlags
{
    private const string Section = ShardForgeConfigurationExtensions.DefaultSection;

    private readonly Option<string?> _file = Text("--settings", "file", $"A JSON file with a section {Section}, as in appsettings.json.");
    private readonly Option<IPEndPoint?> _postgres =
        ServeCommand.Address("--postgres", "Listen for PostgreSQL clients here. The default is 127.0.0.1:5432.");
    private readonly Option<bool> _trustLocal = new("--trust-local") { Description = "Admit clients on this machine without a password." };
    private readonly Option<bool> _share =
        new("--share-directory") { Description = "If the directory is in use, be a client node of its owner, and take over after it." };
    private readonly Option<IPEndPoint?> _listen = ServeCommand.Address("--listen", "Listen for the other nodes here.");
    private readonly Option<string?> _members = Text("--members", "id=host:port,...", "The nodes that form a new cluster, with this one.");
    private readonly Option<string?> _labels = Text("--labels", "name=value,...", "The node's labels, such as zone=a.");
    private readonly Option<string?> _disks = Text("--shard-directories", "path,...", "Spread the replicas over these, one for each disk.");
    private readonly (Option<string?> Option, string Setting)[] _plain =
    [
        (Text("--log-directory", "path", "Keep the write-ahead log here."), nameof(ShardForgeConfig.LogDirectory)),
        (Text("--node-id", "name", "The name of this node. The default is node-1."), nameof(ShardForgeConfig.NodeId)),
        (Text("--cluster", "name", "The name of the cluster. The default is shardforge."), nameof(ShardForgeConfig.ClusterName)),
        (Text("--storage-nodes", "host:port,...", "The nodes that store the data, as one list for all nodes."),
            nameof(ShardForgeConfig.StorageNodes)),
        (Text("--join", "host:port,...", "Nodes of the running cluster that this new node joins."), nameof(ShardForgeConfig.Join)),
        (Text("--advertise", "host:port", "Where the others reach a joining node."), nameof(ShardForgeConfig.AdvertisedEndPoint)),
        (Text("--shards", "count", "The number of shards of a new cluster. The default is 8."), nameof(ShardForgeConfig.ShardCount)),
        (Text("--replicas", "count", "The replication factor of a new cluster."), nameof(ShardForgeConfig.ReplicationFactor)),
    ];

    public void AddTo(Command command)
    {
        foreach (Option option in (Option[])[_postgres, _trustLocal, _file, _listen, _members, _labels, _disks, _share])
            command.Options.Add(option);
        foreach ((Option option, _) in _plain)
            command.Options.Add(option);
    }

    /// <summary>Merges the file, the environment and the flags that have one value.</summary>
    public IConfiguration ReadSettings(Session session)
    {
        Dictionary<string, string?> flags = _plain.Select(flag => (flag.Setting, Value: session.Get(flag.Option)))
            .Append((Setting: nameof(ShardForgeConfig.DataDirectory), Value: session.DataDirectory))
            .Append((Setting: nameof(ShardForgeConfig.ShardDirectories), Value: session.Get(_disks)))
            .Where(static flag => flag.Value is not null)
            .ToDictionary(static flag => $"{Section}:{flag.Setting}", static flag => flag.Value, StringComparer.OrdinalIgnoreCase);
        if (session.Get(_trustLocal))
            flags[TiKvServer.TrustLocalKey] = bool.TrueString;
        ConfigurationBuilder sources = new();
        if (session.Get(_file) is { } file)
            Add(ReadFile(file).AsEnumerable().Select(static it => it.Value is "" && IsSecrets(it.Key) ? new(it.Key, null) : it));
        Add(new ConfigurationBuilder().AddEnvironmentVariables().Build().AsEnumerable());
        return sources.AddInMemoryCollection(flags).Build();

        // A flag replaces an array too, which a later source of the configuration would not.
        void Add(IEnumerable<KeyValuePair<string, string?>> settings) => sources.AddInMemoryCollection(
            settings.Where(each => !flags.Keys.Any(flag => each.Key.StartsWith($"{flag}:", StringComparison.OrdinalIgnoreCase))));
    }

    // A host takes an empty array of secrets only from JSON, and cannot see where this copy came from. All other values go to its reader
    // as they are, which refuses the empty ones.
    private static bool IsSecrets(string key) =>
        key.EndsWith($":{nameof(ShardForgeConfig.AdditionalClusterSecrets)}", StringComparison.OrdinalIgnoreCase)
        || key.EndsWith($":{nameof(EncryptionOptions.EarlierPassphrases)}", StringComparison.OrdinalIgnoreCase);

    /// <exception cref="ConfigurationException">A setting is unknown or invalid.</exception>
    public ShardForgeConfig ReadConfig(Session session, IConfiguration settings)
    {
        if (settings[$"{Section}:{nameof(ShardForgeConfig.DataDirectory)}"] is null
            && settings[$"{Section}:{nameof(ShardForgeConfig.StorageNodes)}"] is null)
            throw new UsageException($"serve needs a data directory: pass --data, or set {Section}:DataDirectory in --settings.");
        ShardForgeConfig config = settings.GetShardForgeConfig();
        ShardForgeConfig lists = new ConfigurationBuilder()
            .AddInMemoryCollection([KeyValuePair.Create<string, string?>($"{Section}:{nameof(config.NodeId)}", config.NodeId)])
            .AddInMemoryCollection(ReadPairs(session, _members, nameof(config.Members), SettingLists.SplitAddresses))
            .AddInMemoryCollection(ReadPairs(session, _labels, nameof(config.Labels), SettingLists.SplitLabels))
            .Build().GetShardForgeConfig();
        PostgresListenerOptions postgres = config.Postgres ?? new PostgresListenerOptions();
        return config with
        {
            ListenEndPoint = session.Get(_listen) ?? config.ListenEndPoint,
            ShareDirectory = session.Get(_share) || config.ShareDirectory,
            Members = lists.Members.Count > 0 ? lists.Members : config.Members,
            Labels = lists.Labels.Count > 0 ? lists.Labels : config.Labels,
            Postgres = postgres with
            {
                EndPoint = session.Get(_postgres) ?? postgres.EndPoint,
                TrustLocal = session.Get(_trustLocal) || postgres.TrustLocal,
            },
        };
    }

    private static IConfigurationRoot ReadFile(string file)
    {
        try
        {
            using FileStream stream = File.OpenRead(file);
            IConfigurationRoot read = new ConfigurationBuilder().AddJsonStream(stream).Build();
            if (!read.GetSection(Section).Exists())
                throw new FormatException($"It has no section \"{Section}\".");
            string[] settings = Array.ConvertAll(typeof(ShardForgeConfig).GetProperties(), static each => each.Name);
            return Array.Find(settings, name => IsStray(read.GetSection(name))) is { } outside
                ? throw new FormatException($"{outside} is in the wrong place. Move it into the section \"{Section}\".") : read;
        }
        catch (Exception error)
            when (error is IOException or UnauthorizedAccessException or FormatException or System.Text.Json.JsonException)
        {
            throw new IOException($"The settings in {file} cannot be read: {error.Message}", error);
        }
    }

    // The file may be an application's, with its own section Postgres or Limits. GetShardForgeConfig tells those from ours by their keys.
    private static bool IsStray(IConfigurationSection found) => found.Value is not null || found["0"] is not null
        || (found.Key is nameof(ShardForgeConfig.Members) or nameof(ShardForgeConfig.Labels) && found.Exists());

    private static Dictionary<string, string?> ReadPairs(
        Session session, Option<string?> option, string setting, Func<string, string[]> split)
    {
        Dictionary<string, string?> pairs = new(StringComparer.OrdinalIgnoreCase);
        foreach (string pair in session.Get(option) is { } text ? split(text).DefaultIfEmpty("") : [])
        {
            if (pair.Split('=', 2, StringSplitOptions.TrimEntries) is not [{ Length: > 0 } name, string value]
                || !pairs.TryAdd($"{Section}:{setting}:{name}", value))
                throw new UsageException($"{option.Name} has the form {option.HelpName}, with each name once. '{pair}' does not fit.");
        }

        return pairs;
    }

    private static Option<string?> Text(string name, string helpName, string description) =>
        new(name) { HelpName = helpName, Description = description };
}
