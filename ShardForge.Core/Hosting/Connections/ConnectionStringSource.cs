using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Primitives;

namespace ShardForge.Hosting.Connections;

/// <summary>One entry of <c>ConnectionStrings</c>. It is computed when it is first read, and all settings are known.</summary>
internal sealed class ConnectionStringSource(HostedDatabase host, string name, string? database)
    : IConfigurationSource, IConfigurationProvider
{
    private const string Section = "ConnectionStrings";

    private (bool IsSet, string? Value) _assigned;

    /// <summary>Whether the call has named the database, so that the one of the replaced string does not count.</summary>
    public bool IsDatabaseGiven => database is not null;

    /// <summary>Whether the other sources have no string, or only a placeholder.</summary>
    public bool IsMissing => FindReplaced().AsSpan().IndexOfAny('=', '/') < 0;

    /// <summary>The name under which the cluster remembers the role and the database that the string had last.</summary>
    public string NoteName => $"login/{host.Application}/{name}";

    public HostedLogin Login => field ??= ReadLogin();

    public string Key { get; } = ConfigurationPath.Combine(Section, name);

    public string Value => field ??= host.ConnectionStringOf(Login);

    public IConfigurationProvider Build(IConfigurationBuilder builder) => this;

    public bool TryGet(string key, out string? value)
    {
        bool isOwn = key.Equals(Key, StringComparison.OrdinalIgnoreCase) && host.IsEnabled;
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

    public string? FindReplaced()
    {
        string? replaced = null;
        foreach (IConfigurationProvider other in (host.Configuration as IConfigurationRoot)?.Providers ?? [])
            replaced = other is not ConnectionStringSource && other.TryGet(Key, out string? value) ? value : replaced;
        return replaced;
    }

    /// <summary>Reads the string that this one replaces, as the other sources have it now.</summary>
    /// <exception cref="ConfigurationException">That string is malformed.</exception>
    public HostedLogin ReadLogin()
    {
        try
        {
            HostedLogin login = HostedLogin.Parse(FindReplaced());
            return login with { Database = database ?? login.Database };
        }
        catch (ArgumentException error)
        {
            throw new ConfigurationException(Key, $"{Key} is malformed, so its role and its database are not known: {error.Message} "
                + "Correct it, or write Username=postgres to be the superuser in the default database.", error);
        }
    }
}
