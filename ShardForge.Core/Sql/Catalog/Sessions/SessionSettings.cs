using System.Collections.Immutable;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>
/// A session's configuration parameters, for SET and SHOW. The names are PostgreSQL's. Parameters that have no effect here are accepted
/// too, because drivers send them.
/// </summary>
internal sealed class SessionSettings(DatabaseId database = default)
{
    private static readonly ImmutableSortedDictionary<string, string> s_defaults = new Dictionary<string, string>(TuningSettings.All)
    {
        ["application_name"] = "",
        ["array_nulls"] = "on",
        ["bytea_output"] = "hex",
        ["check_function_bodies"] = "on",
        ["client_encoding"] = "UTF8",
        ["client_min_messages"] = "notice",
        ["createrole_self_grant"] = "",
        ["datestyle"] = "ISO, MDY",
        ["default_table_access_method"] = "heap",
        ["default_tablespace"] = "",
        ["default_text_search_config"] = TextSearchCatalog.DefaultConfiguration,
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
        ["log_connections"] = "off",
        ["log_disconnections"] = "off",
        ["log_statement"] = "none",
        ["log_min_duration_statement"] = "-1",
        ["log_parameter_max_length"] = "0",
        ["transaction_timeout"] = "0",
        ["deadlock_timeout"] = "1s",
        ["max_connections"] = "1000",
        ["max_identifier_length"] = "63",
        ["max_index_keys"] = "32",
        ["max_prepared_transactions"] = "0",
        ["wal_level"] = "logical",
        ["wal_sender_timeout"] = "1min",

        // pg_recvlogical reads these two before it starts.
        ["data_directory_mode"] = "0700",
        ["wal_segment_size"] = "16MB",
        ["shared_preload_libraries"] = "",
        ["data_checksums"] = "on",
        ["max_function_args"] = "100",
        ["max_wal_senders"] = "100",
        ["max_replication_slots"] = "100",
        ["max_slot_wal_keep_size"] = "-1",
        ["archive_mode"] = "off",
        ["autovacuum"] = "on",
        ["reserved_connections"] = "0",
        ["superuser_reserved_connections"] = "0",
        ["track_activities"] = "on",
        ["track_counts"] = "on",

        // This is the unit of pg_class.relpages.
        ["block_size"] = "8192",
        ["temp_tablespaces"] = "",
        ["track_commit_timestamp"] = "off",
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
        ["hash_mem_multiplier"] = "2",
        ["xmloption"] = "content",
    }.Concat(FastPathNames.All.Select(static path => KeyValuePair.Create(FastPathNames.SettingOf(path), "on")))
        .Concat(TrigramFunctions.Defaults).Concat(VectorSettings.Defaults)
        .ToImmutableSortedDictionary(StringComparer.Ordinal);

    private const int SettingsMax = 10_000;

    /// <summary>The value of <c>role</c> after SET ROLE NONE, when the current user is the session user.</summary>
    public const string NoRole = "none";

    private static readonly HashSet<string> s_fixed = new(StringComparer.Ordinal)
    {
        "in_hot_standby", "integer_datetimes", "is_superuser", "max_identifier_length", "scram_iterations", "server_encoding",
        "server_version", "server_version_num", "max_connections", "max_index_keys", "max_prepared_transactions", "wal_level",
        "shared_preload_libraries", "data_checksums", "max_function_args", "max_wal_senders", "track_commit_timestamp",
        "max_replication_slots", "archive_mode", "block_size", "autovacuum", "reserved_connections", "superuser_reserved_connections",
        "track_activities", "track_counts", "data_directory_mode", "wal_segment_size", "max_slot_wal_keep_size",
    };

    private static readonly SettingsView s_defaultView = SettingsView.Create(s_defaults);

    private ImmutableSortedDictionary<string, string> _values = s_defaults;
    private ImmutableDictionary<string, string?> _beforeTransaction = ImmutableDictionary<string, string?>.Empty;
    private ImmutableSortedDictionary<string, string> _defaults = s_defaults;
    private SettingsView? _view;

    // The values that were last parsed. A change of the role alone does not parse them again.
    private (ImmutableSortedDictionary<string, string> Values, SettingsView View) _parsed = (s_defaults, s_defaultView);

    // As in PostgreSQL, a parameter of the application stays known, with an empty value, after a rollback or RESET ALL.
    private ImmutableHashSet<string> _introduced = [];

    // The identity that the session returns to when its transaction ends. It differs from Identity only after SET LOCAL.
    private SessionIdentity _lastingIdentity = SessionIdentity.Administrator;

    /// <summary>The state that a rollback restores.</summary>
    public readonly record struct State(ImmutableSortedDictionary<string, string> Values, ImmutableDictionary<string, string?> Hidden,
        SessionIdentity Identity, SessionIdentity LastingIdentity);

    public State Current
    {
        get => new(_values, _beforeTransaction, Identity, _lastingIdentity);
        set => (Values, _beforeTransaction, Identity, _lastingIdentity) = value;
    }

    public SessionIdentity Identity
    {
        get;
        private set => (_view, field) = (ReferenceEquals(value, field) ? _view : null, value);
    } = SessionIdentity.Administrator;

    /// <summary>How often a parameter or the identity has been set for longer than a transaction. A rollback leaves it as it is.</summary>
    public int LastingChangeCount { get; private set; }

    /// <summary>The identity that RESET ROLE and DISCARD ALL restore.</summary>
    public SessionIdentity DefaultIdentity { get; private set; } = SessionIdentity.Administrator;

    /// <summary>The current values. The dictionary is immutable, so a caller can keep it and restore it later.</summary>
    public ImmutableSortedDictionary<string, string> Values
    {
        get => _values;
        set => (_values, _view) = (value, value == _values ? _view : null);
    }

    /// <summary>Returns a parameter's name as PostgreSQL spells it. A few names have capitals, such as <c>TimeZone</c>.</summary>
    public static string ProperName(string name) => name.ToLowerInvariant() switch
    {
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        "timezone" => "TimeZone",
        var plain => plain,
    };

    public static bool IsIdentity(string setting) => setting is "role" or "session_authorization";

    /// <summary>Whether an earlier release had a parameter, which a role, a database or a routine may therefore have stored.</summary>
    public static bool WasRemoved(string setting) => setting.ToLowerInvariant() is "enable_late_release" or "schema_change_wait";

    public static bool IsFixed(string setting) => s_fixed.Contains(setting);

    /// <summary>Whether <c>pg_settings</c> has a parameter. It lacks the session's identity and the application's own parameters.</summary>
    public static bool IsListed(string setting) =>
        s_defaults.ContainsKey(setting) && !IsIdentity(setting) && setting is not ("is_superuser" or "default_with_oids");

    /// <summary>Whether only a superuser may set a parameter, as in PostgreSQL. The name is in lower case.</summary>
    public static bool IsForSuperusers(string setting) => setting is "deadlock_timeout" or "lc_messages" or "log_duration"
        or "log_min_duration_statement" or "log_min_error_statement" or "log_min_messages" or "log_parameter_max_length" or "log_statement"
        or "max_stack_depth" or "session_replication_role" or "temp_file_limit" or "commit_delay" or "log_error_verbosity"
        or "log_lock_waits" or "track_io_timing" or "wal_compression" or "log_temp_files" or "track_functions" || IsFixedAtStart(setting);

    /// <summary>Whether a parameter can be set only for the start of a session. The name is in lower case.</summary>
    public static bool IsFixedAtStart(string setting) => setting is "log_connections" or "log_disconnections";

    /// <exception cref="SqlException">42501: the role may not set or reset the parameter.</exception>
    public static void RequireMaySet(Role role, string name)
    {
        if (!role.IsSuperuser && IsForSuperusers(name.ToLowerInvariant()))
            throw AccessErrors.Denied($"permission denied to set parameter \"{name}\"");
    }

    public string Get(string name) => Find(name) ?? throw Unknown(name);

    /// <returns>The value, or null if there is no such parameter.</returns>
    public string? Find(string name) =>
        _values.GetValueOrDefault(name.ToLowerInvariant()) ?? (_introduced.Contains(name.ToLowerInvariant()) ? "" : null);

    /// <summary>Sets a parameter, or resets it if <paramref name="values"/> is empty. <paramref name="isLocal"/> means SET LOCAL.</summary>
    public void Set(string name, IReadOnlyList<string> values, bool isLocal)
    {
        string key = name.ToLowerInvariant();
        string? before = _values.GetValueOrDefault(key);
        Set(name, values);
        LastingChangeCount += isLocal ? 0 : 1;
        if (isLocal)
            _beforeTransaction = _beforeTransaction.ContainsKey(key) ? _beforeTransaction : _beforeTransaction.Add(key, before);
        else
            _beforeTransaction = _beforeTransaction.Remove(key);
        if (key == "transaction_timeout")
            OnTransactionTimeout?.Invoke();
    }

    /// <summary>Is called after <c>transaction_timeout</c> has been set or reset, but not after a rollback.</summary>
    public Action? OnTransactionTimeout { get; set; }

    /// <summary>Restores the values that SET LOCAL has overridden.</summary>
    public void EndTransaction()
    {
        if (!ReferenceEquals(Identity, _lastingIdentity))
            Become(_lastingIdentity);
        if (_beforeTransaction.IsEmpty)
            return;
        ImmutableSortedDictionary<string, string> values = _values;
        foreach ((string key, string? before) in _beforeTransaction)
            values = values.SetItem(key, before ?? "");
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
            throw new SqlException(SqlState.CannotChangeParameter, $"parameter \"{name}\" cannot be changed");
        string value = values.Count == 0 ? ResetValueOf(key) : string.Join(", ", values);
        ImmutableSortedDictionary<string, string> before = Values;
        Values = before.SetItem(key, key == "datestyle" ? DateStyles.Normalize(value, before[key]) : SettingParser.Normalize(key, value));
        try
        {
            _ = View;
        }
        catch (SqlException)
        {
            Values = before;
            throw;
        }

        if (!before.ContainsKey(key) && _introduced.Count < SettingsMax)
            _introduced = _introduced.Add(key);
    }

    public static string DefaultOf(string name) => s_defaults.GetValueOrDefault(name, "");

    public string ResetValueOf(string name) => _defaults.GetValueOrDefault(name, "");

    /// <summary>The role that logged in. A session without a login, such as an in-process one, has the administrator role.</summary>
    public Role Login { get; private set; } = Role.Administrator;

    public void LogIn(Role role, int connectionsMax)
    {
        Login = role;
        Values = _values.SetItem("max_connections", FormattableString.Invariant($"{connectionsMax}"));
        Become(_lastingIdentity = DefaultIdentity = new SessionIdentity(role));
    }

    /// <summary>Sets <c>in_hot_standby</c>, which the session itself cannot change.</summary>
    public void ShowAsStandby(bool isStandby)
    {
        const string Name = "in_hot_standby";
        string value = SettingParser.NameOf(isStandby);
        if (_values[Name] != value || _defaults[Name] != value)
            (Values, _defaults) = (_values.SetItem(Name, value), _defaults.SetItem(Name, value));
    }

    /// <summary>Changes the session's identity. The caller must have checked that the session may assume the role.</summary>
    public void SetIdentity(Func<SessionIdentity, SessionIdentity> change, bool isLocal)
    {
        bool isLasting = ReferenceEquals(Identity, _lastingIdentity);
        Become(change(Identity));
        LastingChangeCount += isLocal ? 0 : 1;
        if (!isLocal)
            _lastingIdentity = isLasting ? Identity : change(_lastingIdentity);
    }

    private void Become(SessionIdentity identity)
    {
        bool isParsed = _parsed.Values == _values;
        Identity = identity;
        Values = _values.SetItem("session_authorization", identity.SessionUser.Name).SetItem("role", identity.SetRole?.Name ?? NoRole)
            .SetItem("is_superuser", SettingParser.NameOf(identity.CurrentUser.IsSuperuser));
        if (isParsed)
            _parsed.Values = _values;
    }

    /// <summary>Runs RESET ALL, which resets everything except the session's identity.</summary>
    public void ResetAll()
    {
        (Values, _beforeTransaction) = (_defaults, _beforeTransaction.Clear());
        Become(Identity);
        OnTransactionTimeout?.Invoke();
    }

    public void Discard()
    {
        // Pools send this before nearly every command, and a new identity would have all settings parsed again.
        Identity = _lastingIdentity =
            ReferenceEquals(DefaultIdentity.SessionUser, Login) ? DefaultIdentity : DefaultIdentity with { SessionUser = Login };
        ResetAll();
    }

    /// <summary>Makes the current values, which include the client's startup parameters, the ones that RESET restores.</summary>
    public void UseAsDefaults() => (_defaults, DefaultIdentity) = (_values, Identity);

    public static SqlException Unknown(string name) => new(SqlState.UndefinedObject, $"unrecognized configuration parameter \"{name}\"");

    /// <summary>The parsed settings that affect evaluation and planning.</summary>
    public SettingsView View => _view ?? CreateView();

    /// <summary>
    /// The session's temporary schema, or null. It is first on the search path, so a session that has one shares no plans with others.
    /// </summary>
    public string? TemporarySchema { get; set => (field, _view) = (value, null); }

    // This is kept apart so that View, which every point read uses, is small enough to be inlined.
    [MethodImpl(MethodImplOptions.NoInlining)]
    private SettingsView CreateView()
    {
        if (_parsed.Values != _values)
            _parsed = (_values, _values == s_defaults ? s_defaultView : SettingsView.Create(_values));
        return _view = ForSession(_parsed.View);
    }

    private SettingsView ForSession(SettingsView view) => view with
    {
        Key = FormattableString.Invariant(
            $"{view.Key}|{Identity.CurrentUser.Oid}|{Identity.SessionUser.Oid}|{TemporarySchema}|{database.Number}"),
        TemporarySchema = TemporarySchema,
        Identity = Identity,
        Database = database,
    };
}

/// <summary>An immutable, parsed view of a session's settings.</summary>
/// <remarks>Sessions with an equal <paramref name="Key"/> can share cached plans.</remarks>
internal sealed record SettingsView(
    string Key, SqlTimeZone TimeZone, DateOrder DateOrder, IntervalStyle IntervalStyle, IReadOnlyList<string> SearchPath,
        TimeSpan StatementTimeout) : IValueFormats
{
    public SessionIdentity Identity { get; init; } = SessionIdentity.Administrator;

    public DatabaseId Database { get; init; }

    /// <summary>How long a statement waits for a row, table or advisory lock. Zero means no limit.</summary>
    public TimeSpan LockTimeout { get; private init; }

    /// <summary>The milliseconds from which a statement is logged, or -1 if the cluster's setting applies.</summary>
    public long LogMinDuration { get; private init; }

    public StatementLogLevel LogStatement { get; private init; }

    public bool LogsConnections { get; private init; }

    public bool LogsDisconnections { get; private init; }

    /// <summary>How many characters of each parameter are logged with a statement, or -1 for all.</summary>
    public int LogParameterLengthMax { get; private init; }

    private Tuple<CatalogImage, string[]>? _path;

    public SqlIsolationLevel DefaultLevel { get; private init; }

    public bool IsReadOnlyByDefault { get; private init; }

    public bool IsDeferrableByDefault { get; private init; }

    /// <summary>Whether <c>session_replication_role</c> is <c>replica</c>, which turns off ordinary triggers and foreign keys.</summary>
    public bool IsReplica { get; private init; }

    /// <summary>Whether <c>row_security</c> is off, so that a statement fails instead of applying a policy.</summary>
    public bool RefusesRowSecurity { get; private init; }

    /// <summary>
    /// Whether the default transaction modes are not the standard ones, so that even a single statement needs a full transaction.
    /// </summary>
    public bool HasModes => IsReadOnlyByDefault || DefaultLevel is SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable;

    /// <summary>Resolves the search path. <c>$user</c> stands for the schema with the current user's name, if it exists.</summary>
    public IReadOnlyList<string> GetPath(CatalogImage catalog) =>
        (_path is { } known && known.Item1 == catalog ? known : _path = new(catalog, FindPath(catalog))).Item2;

    public string? TemporarySchema { get; init; }

    public DateStyle DateStyle { get; private init; }

    public int ExtraFloatDigits { get; private init; }

    public bool EscapesBytes { get; private init; }

    /// <summary>The encoding of the client, or null for UTF-8.</summary>
    public ClientEncoding? ClientEncoding { get; private init; }

    /// <summary>The value of <c>plpgsql.variable_conflict</c>, or null if it was never set.</summary>
    public string? VariableConflict { get; private init; }

    public string TextSearchConfiguration { get; private init; } = TextSearchCatalog.DefaultConfiguration;

    public FastPaths DisabledFastPaths { get; private init; }

    private string[] FindPath(CatalogImage catalog) =>
        SearchPaths.Resolve(SearchPath, catalog.Security.Current(Identity.CurrentUser), TemporarySchema, catalog);

    /// <summary>How long a client may be idle before its connection is closed. Zero means no limit.</summary>
    public TimeSpan IdleTimeout { get; private init; }

    /// <summary>How long a client may be idle inside a transaction before its connection is closed. Zero means no limit.</summary>
    public TimeSpan IdleInTransactionTimeout { get; private init; }

    /// <summary>How long a transaction may last before its statement is cancelled. Zero means no limit.</summary>
    public TimeSpan TransactionTimeout { get; private init; }

    /// <summary>How long a statement waits for a lock before it looks for a deadlock.</summary>
    public TimeSpan DeadlockTimeout { get; private init; }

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
        string[] path = SettingParser.SplitNames(values["search_path"]);
        FastPaths disabled = FastPathNames.All.Where(each => values[FastPathNames.SettingOf(each)] == "off")
            .Aggregate(FastPaths.None, static (all, each) => all | each);
        int digits = (int)Math.Min(SettingParser.ParseFloatDigits(values["extra_float_digits"]), 1);
        return new SettingsView(
            $"{values["timezone"]}|{style}|{digits}|{(int)disabled}|{values["row_security"]}|{values["session_replication_role"]}"
                + $"|{values["bytea_output"]}|{values["enable_indexscan"]}|{values["search_path"]}"
                + $"|{dateStyle}|{values["default_text_search_config"]}",
                SqlTimeZone.FindForSession(values["timezone"]), order, style,
            path, ParseTime(values, "statement_timeout"))
        {
            DateStyle = Enum.Parse<DateStyle>(dateStyle.Split(',')[0], ignoreCase: true),
            ExtraFloatDigits = digits,
            EscapesBytes = values["bytea_output"] == "escape",
            VariableConflict = values.GetValueOrDefault("plpgsql.variable_conflict"),
            DisabledFastPaths = disabled,
            TextSearchConfiguration = values["default_text_search_config"],
            IsReplica = values["session_replication_role"] == "replica",
            RefusesRowSecurity = values["row_security"] == "off",
            DefaultLevel = SettingParser.LevelOf(values["default_transaction_isolation"]),
            IsReadOnlyByDefault = values["default_transaction_read_only"] == "on",
            IsDeferrableByDefault = values["default_transaction_deferrable"] == "on",
            ClientEncoding = values["client_encoding"] is not "UTF8" and var encoding ? ClientEncoding.Find(encoding) : null,
            LockTimeout = ParseTime(values, "lock_timeout"),
            LogMinDuration = SettingParser.ToMilliseconds("log_min_duration_statement", values["log_min_duration_statement"]),
            LogStatement = Enum.Parse<StatementLogLevel>(values["log_statement"], ignoreCase: true),
            LogsConnections = values["log_connections"] == "on",
            LogsDisconnections = values["log_disconnections"] == "on",
            LogParameterLengthMax = (int)SettingParser.ToBytes("log_parameter_max_length", values["log_parameter_max_length"]),
            DeadlockTimeout = ParseTime(values, "deadlock_timeout"),
            TransactionTimeout = ParseTime(values, "transaction_timeout"),
            IdleTimeout = ParseTime(values, "idle_session_timeout"),
            IdleInTransactionTimeout = ParseTime(values, "idle_in_transaction_session_timeout"),
        };
    }

    private static TimeSpan ParseTime(ImmutableSortedDictionary<string, string> values, string name) =>
        TimeSpan.FromMilliseconds(SettingParser.ToMilliseconds(name, values[name]));

    /// <summary>The options of a SQL transaction. <c>transaction_timeout</c> shortens its time once it has begun.</summary>
    public static TransactionOptions Transactions { get; } = new()
    {
        Isolation = IsolationLevel.Serializable,
        Timeout = TransactionOptions.PatientTimeoutMax,
        IsPatient = true,
        MaxAttempts = 1_000,
    };
}
