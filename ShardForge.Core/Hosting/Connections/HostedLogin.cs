using System.Data.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Connections;

/// <summary>What a host's connection string keeps of the one that it replaces.</summary>
/// <param name="Role">The role, or null for the superuser.</param>
/// <param name="Database">The database, or null for the default one.</param>
/// <param name="Options">The client's options, such as <c>;Search Path=shop</c>.</param>
internal sealed record HostedLogin(string? Role, string? Database, string Options)
{
    private const string SuperuserOfPostgres = "postgres";

    // The options of Npgsql that do not say where the server is or how to log in.
    private static readonly HashSet<string> s_keptOptions = new(StringComparer.OrdinalIgnoreCase)
    {
        "Pooling", "MinimumPoolSize", "MinPoolSize", "MaximumPoolSize", "MaxPoolSize", "ConnectionIdleLifetime",
        "ConnectionPruningInterval", "ConnectionLifetime", "CommandTimeout", "CancellationTimeout", "ApplicationName", "SearchPath",
        "Timezone", "Options", "Enlist", "IncludeErrorDetail", "IncludeFailedBatchedCommand", "LogParameters", "MaxAutoPrepare",
        "AutoPrepareMinUsages", "NoResetOnClose", "ArrayNullabilityMode", "LoadTableComposites", "ReadBufferSize", "WriteBufferSize",
    };

    /// <summary>Returns the role and the database as a connection string, which is empty for the defaults.</summary>
    public string Describe() => new DbConnectionStringBuilder { ["Username"] = Role, ["Database"] = Database }.ConnectionString;

    /// <summary>Reads a string of Npgsql or a URL. A text that is neither, such as <c>TODO</c>, is a placeholder.</summary>
    /// <exception cref="ArgumentException">The text has options, but is malformed.</exception>
    public static HostedLogin Parse(string? text)
    {
        if (Uri.TryCreate(text, UriKind.Absolute, out Uri? url) && url.Scheme is "postgres" or "postgresql")
            return Of(ReadPart(url, "user=", url.UserInfo.Split(':')[0]), ReadPart(url, "dbname=", url.AbsolutePath.TrimStart('/')), "");
        if (text is null || text.AsSpan().IndexOfAny('=', '@') < 0)
            return Of(role: null, database: null, "");
        DbConnectionStringBuilder options = new() { ConnectionString = text };
        string? role = null, database = null;
        foreach (string key in options.Keys.Cast<string>().ToArray())
        {
            string name = key.Replace(" ", "", StringComparison.Ordinal).ToUpperInvariant();
            role = name is "USERNAME" or "USERID" or "UID" or "USER" ? (string)options[key] : role;
            database = name is "DATABASE" or "DB" ? (string)options[key] : database;
            if (!s_keptOptions.Contains(name))
                options.Remove(key);
        }

        return Of(role, database, options.Count == 0 ? "" : $";{options.ConnectionString}");
    }

    // As in libpq, an option in the query goes before the same part of the address.
    private static string ReadPart(Uri url, string start, string otherwise)
    {
        string? option = Array.FindLast(url.Query.TrimStart('?').Split('&'), each => each.StartsWith(start, StringComparison.Ordinal));
        return Uri.UnescapeDataString(option is null ? otherwise : option[start.Length..]);
    }

    // PostgreSQL cuts long names in a login as it does in a statement.
    private static HostedLogin Of(string? role, string? database, string options) => new(
        role is null or "" or SuperuserOfPostgres || role == Sql.Catalog.Security.Role.Administrator.Name
            ? null : Identifiers.Truncate(role),
        database is null or "" or DatabaseImage.Alias ? null : Identifiers.Truncate(database), options);
}
