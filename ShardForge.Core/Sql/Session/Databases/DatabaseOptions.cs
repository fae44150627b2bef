using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Databases;

/// <summary>The options of CREATE DATABASE and ALTER DATABASE.</summary>
internal sealed class DatabaseOptions
{
    private readonly Dictionary<string, OptionItem> _options = new(StringComparer.Ordinal);

    /// <exception cref="SqlException">42601: an option is unknown or repeated.</exception>
    public DatabaseOptions(IReadOnlyList<OptionItem> options, bool isNew)
    {
        foreach (OptionItem option in options)
        {
            bool isKnown = option.Name is "owner" or "tablespace" or "is_template" or "allow_connections" or "connection_limit"
                    or "colocation"
                || (isNew ? option.Name is "template" or "encoding" or "strategy" or "locale" or "lc_collate" or "lc_ctype" or "icu_locale"
                    or "icu_rules" or "builtin_locale" or "locale_provider" or "collation_version" or "oid" : option.Name == "rename");
            if (!isKnown)
                throw new SqlException(SqlState.SyntaxError, $"option \"{option.Name}\" not recognized", option.Position);
            if (!_options.TryAdd(option.Name, option))
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", option.Position);
        }
    }

    /// <summary>The value of an option, or null if it is left out or DEFAULT.</summary>
    public string? this[string name] => _options.GetValueOrDefault(name)?.Value;

    /// <summary>Whether the database is to be colocated or spread, or null if that is left out or DEFAULT.</summary>
    public bool? Colocation => IsByParent ? false : FindFlag("colocation");

    private bool IsByParent => string.Equals(this["colocation"], "by_parent", StringComparison.OrdinalIgnoreCase);

    /// <summary>Checks the options about text and storage. All databases are alike in these, so other values are refused.</summary>
    public void CheckFixed(SessionNotices notices)
    {
        foreach (OptionItem option in _options.Values.Where(static option => option.Value is not null))
        {
            string value = string.Concat(option.Value!.Where(char.IsAsciiLetterOrDigit)).ToUpperInvariant();
            switch (option.Name)
            {
                case "tablespace" when option.Value != "pg_default":
                    throw new SqlException(SqlState.UndefinedObject, $"tablespace \"{option.Value}\" does not exist");
                case "strategy" when value is not ("WALLOG" or "FILECOPY"):
                    throw new SqlException(SqlState.InvalidParameterValue, $"invalid create database strategy \"{option.Value}\"");
                case "encoding" when value is not ("UTF8" or "UNICODE" or "6"):
                case "locale" or "lc_collate" or "lc_ctype" or "builtin_locale" when value is not ("C" or "POSIX" or "CUTF8" or ""):
                case "locale_provider" when value is not ("LIBC" or "BUILTIN"):
                case "icu_locale" or "icu_rules" or "oid":
                    throw new SqlException(
                        SqlState.FeatureNotSupported, $"Database option {option.Name} = {option.Value} is not supported", option.Position)
                    {
                        Hint = "Every database has the encoding UTF8, LC_COLLATE C and LC_CTYPE C.UTF-8.",
                    };
            }
        }

        if ((this["lc_ctype"] ?? this["locale"]) is "C" or "POSIX")
            notices.Add("NOTICE", SqlState.Success, "the database has LC_CTYPE C.UTF-8, so letters beyond ASCII have a case too");
    }

    public DatabaseEntry ApplyTo(DatabaseEntry database) => database with
    {
        IsByParent = _options.ContainsKey("colocation") ? IsByParent : database.IsByParent,
        IsTemplate = FindFlag("is_template") ?? database.IsTemplate,
        AllowsConnections = FindFlag("allow_connections") ?? database.AllowsConnections,
        ConnectionLimit = this["connection_limit"] is not { } text ? database.ConnectionLimit
            : !int.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int limit)
                ? throw new SqlException(SqlState.SyntaxError, "connection_limit requires an integer value")
            : limit >= -1 ? limit : throw new SqlException(SqlState.InvalidParameterValue, $"invalid connection limit: {limit}"),
    };

    private bool? FindFlag(string name) => this[name]?.ToUpperInvariant() switch
    {
        null => null,
        "TRUE" or "ON" or "1" => true,
        "FALSE" or "OFF" or "0" => false,
        _ => throw new SqlException(SqlState.SyntaxError, $"{name} requires a Boolean value")
        {
            Hint = name == "colocation" ? "The values are true, false and by_parent." : null,
        },
    };
}
