using System.Data.Common;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Primitives;

namespace ShardForge.Hosting.Connections;

/// <summary>One entry of <c>ConnectionStrings</c>. It is computed when it is first read, and all settings are known.</summary>
internal sealed class ConnectionStringSource(HostedDatabase host, string name, string? database)
    : IConfigurationSource, IConfigurationProvider
{
    private const string Section = "ConnectionStrings";

    // The options of Npgsql that do not say where the server is or how to log in.
    private static readonly HashSet<string> s_keptOptions = new(StringComparer.OrdinalIgnoreCase)
    {
        "Pooling", "MinimumPoolSize", "MinPoolSize", "MaximumPoolSize", "MaxPoolSize", "ConnectionIdleLifetime",
        "ConnectionPruningInterval", "ConnectionLifetime", "CommandTimeout", "CancellationTimeout", "ApplicationName", "SearchPath",
        "Timezone", "Options", "Enlist", "IncludeErrorDetail", "IncludeFailedBatchedCommand", "LogParameters", "MaxAutoPrepare",
        "AutoPrepareMinUsages", "NoResetOnClose", "ArrayNullabilityMode", "LoadTableComposites", "ReadBufferSize", "WriteBufferSize",
    };

    private (bool IsSet, string? Value) _assigned;

    public string Name => name;

    /// <summary>The database, or null for the default one.</summary>
    public string? Database => database;

    public string Key { get; } = ConfigurationPath.Combine(Section, name);

    public string Value => field ??= host.ConnectionStringOf(database) + FindOptions();

    public IConfigurationProvider Build(IConfigurationBuilder builder) => this;

    public bool TryGet(string key, out string? value)
    {
        bool isOwn = key.Equals(Key, StringComparison.OrdinalIgnoreCase);
        value = !isOwn ? null : _assigned.IsSet ? _assigned.Value : Value;
        return isOwn;
    }

    public void Set(string key, string? value)
    {
        if (key.Equals(Key, StringComparison.OrdinalIgnoreCase))
            _assigned = (true, value);
    }

    public IEnumerable<string> GetChildKeys(IEnumerable<string> earlierKeys, string? parentPath)
    {
        string prefix = parentPath is null ? "" : parentPath + ConfigurationPath.KeyDelimiter;
        return Key.StartsWith(prefix, StringComparison.OrdinalIgnoreCase)
            ? earlierKeys.Append(Key[prefix.Length..].Split(ConfigurationPath.KeyDelimiter)[0]) : earlierKeys;
    }

    public IChangeToken GetReloadToken() => new CancellationChangeToken(CancellationToken.None);

    public void Load()
    {
        // There is nothing to read.
    }

    /// <summary>Returns the client's options in the string that this one replaces, such as <c>;Search Path=shop</c>.</summary>
    private string FindOptions()
    {
        string? replaced = null;
        foreach (IConfigurationProvider other in (host.Configuration as IConfigurationRoot)?.Providers ?? [])
            replaced = other is not ConnectionStringSource && other.TryGet(Key, out string? value) ? value : replaced;
        try
        {
            DbConnectionStringBuilder options = new() { ConnectionString = replaced };
            foreach (string key in options.Keys.Cast<string>().ToArray())
            {
                if (!s_keptOptions.Contains(key.Replace(" ", "", StringComparison.Ordinal)))
                    options.Remove(key);
            }

            return options.Count == 0 ? "" : $";{options.ConnectionString}";
        }
        catch (ArgumentException)
        {
            // It is a placeholder or a URL.
            return "";
        }
    }
}
