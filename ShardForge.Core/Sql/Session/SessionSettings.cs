using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Objects;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session;

/// <summary>What SET changes and SHOW tells. Names are those of PostgreSQL; one that changes nothing here is taken, since drivers send
/// it.</summary>
internal sealed class SessionSettings
{
    private static readonly ImmutableSortedDictionary<string, string> s_defaults = new Dictionary<string, string>(TuningSettings.All)
    {
        ["application_name"] = "",
        ["array_nulls"] = "on",
        ["bytea_output"] = "hex",
        ["check_function_bodies"] = "on",
        ["client_encoding"] = "UTF8",
        ["client_min_messages"] = "notice",
        ["datestyle"] = "ISO, MDY",
        ["default_table_access_method"] = "heap",
        ["default_tablespace"] = "",
        ["default_transaction_isolation"] = "read committed",
        ["default_transaction_read_only"] = "off",
        ["default_with_oids"] = "off",
        ["escape_string_warning"] = "on",
        ["extra_float_digits"] = "1",
        ["idle_in_transaction_session_timeout"] = "0",
        ["idle_session_timeout"] = "0",
        ["in_hot_standby"] = "off",
        ["integer_datetimes"] = "on",
        ["intervalstyle"] = "postgres",
        ["is_superuser"] = "on",
        ["jit"] = "off",
        ["lc_messages"] = "C",
        ["lc_monetary"] = "C",
        ["lc_numeric"] = "C",
        ["lc_time"] = "C",
        ["lock_timeout"] = "0",
        ["transaction_timeout"] = "5min",
        ["schema_change_wait"] = "20s",
        ["max_connections"] = "1000",
        ["max_identifier_length"] = "63",
        ["max_index_keys"] = "32",
        ["max_prepared_transactions"] = "0",
        ["password_encryption"] = "scram-sha-256",
        ["quote_all_identifiers"] = "off",
        ["role"] = NoRole,
        ["row_security"] = "on",
        ["session_replication_role"] = "origin",
        ["scram_iterations"] = "4096",
        ["search_path"] = "\"$user\", public",
        ["server_encoding"] = "UTF8",
        ["server_version"] = "16.0",
        ["server_version_num"] = "160000",
        ["session_authorization"] = Role.Administrator.Name,
        ["standard_conforming_strings"] = "on",
        ["statement_timeout"] = "0",
        ["synchronize_seqscans"] = "on",
        ["synchronous_commit"] = "on",
        ["temp_file_limit"] = "-1",
        ["timezone"] = "UTC",
        ["transaction_isolation"] = "read committed",
        ["transaction_read_only"] = "off",
        ["transform_null_equals"] = "off",
        ["work_mem"] = "64MB",
        ["xmloption"] = "content",
    }.ToImmutableSortedDictionary(StringComparer.Ordinal);

    private const int SettingsMax = 10_000;

    /// <summary>SET ROLE NONE: the user is who has logged in.</summary>
    public const string NoRole = "none";

    private static readonly HashSet<string> s_fixed = new(StringComparer.Ordinal)
    {
        "in_hot_standby", "integer_datetimes", "is_superuser", "max_identifier_length", "scram_iterations", "server_encoding",
        "server_version", "server_version_num", "max_connections", "max_index_keys", "max_prepared_transactions",
    };

    private static readonly SettingsView s_defaultView = SettingsView.Create(s_defaults);

    private ImmutableSortedDictionary<string, string> _values = s_defaults;
    private ImmutableDictionary<string, string?> _beforeTransaction = ImmutableDictionary<string, string?>.Empty;
    private ImmutableSortedDictionary<string, string> _defaults = s_defaults;
    private SettingsView? _view;

    /// <summary>Everything that a rollback puts back.</summary>
    public readonly record struct State(ImmutableSortedDictionary<string, string> Values, ImmutableDictionary<string, string?> Hidden);

    public State Current
    {
        get => new(_values, _beforeTransaction);
        set => (Values, _beforeTransaction) = value;
    }

    /// <summary>As of now. Who keeps it can go back to it.</summary>
    public ImmutableSortedDictionary<string, string> Values
    {
        get => _values;
        set => (_values, _view) = (value, value == _values ? _view : null);
    }

    /// <summary>A few settings are written with capitals.</summary>
    public static string ProperName(string name) => name.ToLowerInvariant() switch
    {
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        "timezone" => "TimeZone",
        var plain => plain,
    };

    public string Get(string name) => _values.TryGetValue(name.ToLowerInvariant(), out string? value) ? value : throw Unknown(name);

    /// <returns>Null: there is no such setting.</returns>
    public string? Find(string name) => _values.GetValueOrDefault(name.ToLowerInvariant());

    /// <summary><paramref name="values"/>: empty: the default. <paramref name="isLocal"/>: until the transaction ends.</summary>
    public void Set(string name, IReadOnlyList<string> values, bool isLocal)
    {
        string key = name.ToLowerInvariant();
        string? before = _values.GetValueOrDefault(key);
        Set(name, values);
        if (isLocal)
            _beforeTransaction = _beforeTransaction.ContainsKey(key) ? _beforeTransaction : _beforeTransaction.Add(key, before);
        else
            _beforeTransaction = _beforeTransaction.Remove(key);
    }

    /// <summary>Settings of the transaction alone have again what they had before.</summary>
    public void EndTransaction()
    {
        if (_beforeTransaction.IsEmpty)
            return;
        ImmutableSortedDictionary<string, string> values = _values;
        foreach ((string key, string? before) in _beforeTransaction)
            values = before is null ? values.Remove(key) : values.SetItem(key, before);
        Values = values;
        _beforeTransaction = _beforeTransaction.Clear();
    }

    private void Set(string name, IReadOnlyList<string> values)
    {
        string key = name.ToLowerInvariant();
        if (!s_defaults.ContainsKey(key) && !key.Contains('.', StringComparison.Ordinal))
            throw Unknown(name);
        if (_values.Count >= SettingsMax && !_values.ContainsKey(key))
            throw new SqlException(SqlState.LimitExceeded, $"a session can have {SettingsMax} settings at most");
        if (s_fixed.Contains(key))
            throw new SqlException("55P02", $"parameter \"{name}\" cannot be changed");
        string value = values.Count == 0 ? key == "session_authorization" ? Login : _defaults.GetValueOrDefault(key, "")
            : string.Join(", ", values);
        ImmutableSortedDictionary<string, string> before = Values;
        Values = before.SetItem(key, key == "datestyle" ? DateStyles.Normalize(value, before[key]) : SettingValues.Normalize(key, value));
        try
        {
            _ = View;
        }
        catch (SqlException)
        {
            Values = before;
            throw;
        }
    }

    public static string DefaultOf(string name) => s_defaults.GetValueOrDefault(name, "");

    /// <summary>Who has logged in. Unless somebody does, the session is the administrator's.</summary>
    public string Login { get; private set; } = Role.Administrator.Name;

    public void LogIn(string role, bool isSuperuser, int connectionsMax)
    {
        Login = role;
        Values = _values.SetItem("session_authorization", role).SetItem("is_superuser", SettingValues.NameOf(isSuperuser))
            .SetItem("max_connections", FormattableString.Invariant($"{connectionsMax}"));
    }

    /// <summary>All but the identity of the session.</summary>
    public void ResetAll() =>
        Values = _defaults.SetItem("session_authorization", _values["session_authorization"]).SetItem("role", _values["role"]);

    public void Discard() => Values = _defaults.SetItem("session_authorization", Login);

    /// <summary>What a client has asked for at its login is what RESET goes back to.</summary>
    public void UseAsDefaults() => _defaults = _values;

    public static SqlException Unknown(string name) => new(SqlState.UndefinedObject, $"unrecognized configuration parameter \"{name}\"");

    /// <summary>The settings on which values and plans depend.</summary>
    public SettingsView View => _view ??= ForSession(_values == s_defaults ? s_defaultView : SettingsView.Create(_values));

    /// <summary>It leads the search path, so a session that has one shares no plan with others.</summary>
    public string? TemporarySchema { get; set => (field, _view) = (value, null); }

    private SettingsView ForSession(SettingsView view) => view with { Key = view.Key + TemporarySchema, TemporarySchema = TemporarySchema };
}

/// <remarks><paramref name="Key"/>: equal for settings under which the same plan is good.</remarks>
internal sealed record SettingsView(
    string Key, SqlTimeZone TimeZone, DateOrder DateOrder, IntervalStyle IntervalStyle, IReadOnlyList<string> SearchPath,
        TimeSpan StatementTimeout)
{
    /// <summary>As whom the session acts.</summary>
    public required string UserName { get; init; }

    /// <summary>Who has logged in.</summary>
    public required string SessionUserName { get; init; }

    /// <summary>How long a statement waits for a locked row; zero: as long as it takes.</summary>
    public TimeSpan LockTimeout { get; private init; }

    private Tuple<Catalog.CatalogImage, string[]>? _path;

    public SqlIsolationLevel DefaultLevel { get; private init; }

    public bool IsReadOnlyByDefault { get; private init; }

    /// <summary>A statement alone needs a transaction as BEGIN would open it.</summary>
    public bool HasModes => IsReadOnlyByDefault || DefaultLevel == SqlIsolationLevel.Serializable;

    /// <summary><c>$user</c> is the schema of that name, where there is one.</summary>
    public IReadOnlyList<string> GetPath(Catalog.CatalogImage catalog) =>
        (_path is { } known && known.Item1 == catalog ? known : _path = new(catalog, FindPath(catalog))).Item2;

    public string? TemporarySchema { get; init; }

    public DateStyle DateStyle { get; private init; }

    /// <summary>A schema that does not exist, or that the user may not use, is left out.</summary>
    private string[] FindPath(Catalog.CatalogImage catalog)
    {
        Role user = catalog.Security.Find(UserName) ?? new Role(uint.MaxValue, UserName);
        return [.. (SearchPath.Contains("pg_temp") ? SearchPath : SearchPath.Prepend("pg_temp"))
            .Select(name => name == "$user" ? UserName : name == "pg_temp" ? TemporarySchema ?? name : name)
            .Where(name => name is "pg_catalog" or "information_schema"
                || (catalog.HasSchema(name) && (user.IsSuperuser || name == TemporarySchema
                || catalog.Security.May(user, NamedObject.Of(catalog.Objects.FindSchema(name)!), Privileges.Usage))))];
    }

    /// <summary>How long a client may be silent before its connection is closed; zero: as long as it likes.</summary>
    public TimeSpan IdleTimeout { get; private init; }

    /// <summary>Likewise while it has a transaction open.</summary>
    public TimeSpan IdleInTransactionTimeout { get; private init; }

    /// <summary>How long a schema change waits for transactions that write to its table.</summary>
    public TimeSpan SchemaChangeWait { get; private init; }

    /// <summary>Of transactions that may write.</summary>
    public TransactionOptions Transactions { get; private init; } = null!;

    public static SettingsView Create(ImmutableSortedDictionary<string, string> values)
    {
        string dateStyle = values["datestyle"];
        DateOrder order = dateStyle.Contains("DMY", StringComparison.Ordinal) ? DateOrder.DayMonthYear
            : dateStyle.Contains("YMD", StringComparison.Ordinal) ? DateOrder.YearMonthDay : DateOrder.MonthDayYear;
        IntervalStyle style = values["intervalstyle"].ToLowerInvariant() switch
        {
            "postgres" => IntervalStyle.Postgres,
            "postgres_verbose" => IntervalStyle.PostgresVerbose,
            "sql_standard" => IntervalStyle.SqlStandard,
            "iso_8601" => IntervalStyle.Iso8601,
            _ => throw new SqlException(SqlState.InvalidParameterValue,
                $"invalid value for parameter \"IntervalStyle\": \"{values["intervalstyle"]}\""),
        };
        string[] path = SettingValues.SplitNames(values["search_path"]);
        string user = values["role"] == SessionSettings.NoRole ? values["session_authorization"] : values["role"];
        return new SettingsView(
            $"{values["timezone"]}|{order}|{style}|{values["search_path"]}|{user}|{values["session_authorization"]}",
                SqlTimeZone.Find(values["timezone"]), order, style,
            path, ParseTime(values, "statement_timeout"))
        {
            UserName = user,
            DateStyle = Enum.Parse<DateStyle>(dateStyle.Split(',')[0], ignoreCase: true),
            SessionUserName = values["session_authorization"],
            DefaultLevel = SettingValues.LevelOf(values["default_transaction_isolation"]),
            IsReadOnlyByDefault = values["default_transaction_read_only"] == "on",
            LockTimeout = ParseTime(values, "lock_timeout"),
            SchemaChangeWait = ParseTime(values, "schema_change_wait"),
            Transactions = SessionTransaction.OptionsFor(ParseTime(values, "transaction_timeout")),
            IdleTimeout = ParseTime(values, "idle_session_timeout"),
            IdleInTransactionTimeout = ParseTime(values, "idle_in_transaction_session_timeout"),
        };
    }

    private static TimeSpan ParseTime(ImmutableSortedDictionary<string, string> values, string name) =>
        TimeSpan.FromMilliseconds(SettingValues.ToMilliseconds(name, values[name]));
}
