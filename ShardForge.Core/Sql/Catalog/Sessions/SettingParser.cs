using System.Globalization;
using System.Text.RegularExpressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>Validates the values of settings, and normalizes them to the form that SHOW prints.</summary>
internal static partial class SettingParser
{
    // In the order of SqlIsolationLevel.
    private static readonly string[] s_levels = ["read uncommitted", "read committed", "repeatable read", "serializable"];

    private static readonly (string Name, double Size)[] s_times =
        [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1), ("us", 0.001)];

    private static readonly (string Name, double Size)[] s_seconds = [.. s_times.Select(static unit => (unit.Name, unit.Size / 1_000))];

    private static readonly (string Name, double Size)[] s_sizes =
        [("TB", 1 << 30), ("GB", 1 << 20), ("MB", 1 << 10), ("kB", 1), ("B", 1.0 / 1024)];

    private static readonly (string Name, double Size)[] s_bytes = [("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];

    private static readonly (string Name, double Size)[] s_blocks = [.. s_sizes.Select(static unit => (unit.Name, unit.Size / 8))];

    public static string NameOf(SqlIsolationLevel level) => s_levels[(int)level];

    public static string NameOf(bool flag) => flag ? "on" : "off";

    public static SqlIsolationLevel LevelOf(string name) => (SqlIsolationLevel)Array.IndexOf(s_levels, name);

    public static long ToMilliseconds(string key, string value) =>
        Parse(key, value, s_times, min: key == "log_min_duration_statement" ? -1 : 0);

    public static long ToBytes(string key, string value) => Parse(key, value, s_bytes, min: -1);

    public static long ToKilobytes(string key, string value) => Parse(key, value, s_sizes, min: key == "work_mem" ? 64 : -1);

    /// <summary>Returns the unit of a value that is written without one, or null if the setting is not a time or a size.</summary>
    public static string? UnitOf(string key) => key switch
    {
        "statement_timeout" or "lock_timeout" or "idle_session_timeout" or "idle_in_transaction_session_timeout" or "transaction_timeout"
            or "deadlock_timeout" or "log_min_duration_statement" or "client_connection_check_interval"
            or "wal_sender_timeout" or "tcp_user_timeout" => "ms",
        "tcp_keepalives_idle" or "tcp_keepalives_interval" => "s",
        "log_parameter_max_length" or "wal_segment_size" => "B",
        "work_mem" or "temp_file_limit" or "maintenance_work_mem" or "max_stack_depth" or "gin_pending_list_limit" or "log_temp_files"
            or "vacuum_buffer_usage_limit" or "logical_decoding_work_mem" => "kB",
        "max_slot_wal_keep_size" => "MB",
        "effective_cache_size" or "min_parallel_table_scan_size" or "min_parallel_index_scan_size" or "temp_buffers" => "8kB",
        _ => null,
    };

    /// <summary>Converts a time or a size to a number in its setting's unit. Other values stay as they are.</summary>
    public static string WithoutUnit(string key, string value) => UnitOf(key) is { } unit
        ? Parse(key, value, UnitsOf(unit), min: -1).ToString(CultureInfo.InvariantCulture) : value;

    private static (string Name, double Size)[] UnitsOf(string unit) =>
        unit switch { "ms" => s_times, "s" => s_seconds, "B" => s_bytes, "kB" => s_sizes, _ => s_blocks };

    /// <exception cref="SqlException">22023: the value is invalid in PostgreSQL too. 0A000: it is valid there, but not supported
    /// here.</exception>
    public static string Normalize(string key, string value) => key switch
    {
        "timezone" when double.TryParse(value, NumberStyles.Float, CultureInfo.InvariantCulture, out double hours) =>
            Math.Abs(hours) < 168 ? SqlTimeZone.Fixed((int)(hours * 3_600)).Name : throw Invalid("TimeZone", value),
        "timezone" when value.StartsWith("INTERVAL '", StringComparison.OrdinalIgnoreCase) => ZoneOfInterval(value).Name,
        "timezone" => SqlTimeZone.FindForSession(value).Name,
        "client_encoding" => NormalizeEncoding(value),
        "intervalstyle" => OneOf("IntervalStyle", value, "postgres", "postgres_verbose", "sql_standard", "iso_8601"),
        "client_min_messages" =>
            OneOf(key, value, "debug", "debug5", "debug4", "debug3", "debug2", "debug1", "log", "info", "notice", "warning", "error"),
        "default_transaction_isolation" or "transaction_isolation" => OneOf(key, value, s_levels),
        "createrole_self_grant" => SplitNames(value).All(static word => word is "set" or "inherit") ? value
            : throw new SqlException(SqlState.InvalidParameterValue, $"invalid value for parameter \"{key}\": \"{value}\""),
        _ when TrigramFunctions.Defaults.ContainsKey(key) =>
            double.TryParse(value, NumberStyles.Float, CultureInfo.InvariantCulture, out double share) && share is >= 0 and <= 1
                ? share.ToString(CultureInfo.InvariantCulture) : throw Invalid(key, value),
        "hnsw.ef_search" => $"{Parse(key, value, [], min: 1, max: 1_000)}",
        "hnsw.max_scan_tuples" => $"{Parse(key, value, [], min: 1)}",
        "ivfflat.probes" or "ivfflat.max_probes" => $"{Parse(key, value, [], min: 1, max: 32_768)}",
        "hnsw.iterative_scan" => OneOf(key, value, "off", "relaxed_order", "strict_order"),
        "ivfflat.iterative_scan" => OneOf(key, value, "off", "relaxed_order"),
        "hnsw.scan_mem_multiplier" =>
            double.TryParse(value, NumberStyles.Float, CultureInfo.InvariantCulture, out double factor) && factor is >= 1 and <= 1_000
                ? factor.ToString(CultureInfo.InvariantCulture) : throw Invalid(key, value),
        "default_text_search_config" => TextSearchCatalog.NormalizeDefault(value),
        "log_statement" => OneOf(key, value, "none", "ddl", "mod", "all"),
        "xmloption" => OneOf(key, value, "content", "document"),

        // Every commit is already as durable as the strongest of these levels requires.
        "synchronous_commit" when value is "local" or "remote_write" or "remote_apply" => value,
        "check_function_bodies" or "default_transaction_read_only" or "escape_string_warning" or "jit" or "row_security"
            or "synchronize_seqscans" or "synchronous_commit" or "transaction_read_only" => ToFlag(key, value),
        "session_replication_role" => OneOf(key, value, "origin", "replica", "local"),
        "standard_conforming_strings" or "array_nulls" or "default_with_oids" or "transform_null_equals" or "quote_all_identifiers" =>
            RequireDefault(key, ToFlag(key, value)),
        "bytea_output" => OneOf(key, value, "hex", "escape"),
        "default_tablespace" when value == "pg_default" => value,
        "default_table_access_method" or "default_tablespace" or "temp_tablespaces" or "password_encryption" => RequireDefault(key, value),
        "lc_messages" when value.StartsWith("en_", StringComparison.Ordinal) => value,
        "lc_messages" or "lc_monetary" or "lc_numeric" or "lc_time" => value is "C.UTF-8" or "POSIX" ? value : RequireDefault(key, value),
        "extra_float_digits" => ParseFloatDigits(value).ToString(CultureInfo.InvariantCulture),
        _ when UnitOf(key) is { } unit => Show(unit switch
        {
            "ms" => ToMilliseconds(key, value),
            "kB" => ToKilobytes(key, value),
            _ => Parse(key, value, UnitsOf(unit), min: unit == "B" ? -1 : 0),
        }, UnitsOf(unit)),
        _ when TuningSettings.IsInteger(key) => $"{Parse(key, value, [], int.MinValue)}",
        _ => SessionSettings.DefaultOf(key) is "on" or "off" ? ToFlag(key, value) : value,
    };

    /// <summary>Splits a list of identifiers. For example, <c>a, "B c"</c> gives <c>a</c> and <c>B c</c>.</summary>
    public static string[] SplitNames(string list) =>
    [
        .. ListedName().Matches(list).Select(static match => match.Value is ['"', .. string quoted, '"']
            ? quoted.Replace("\"\"", "\"") : Identifiers.Fold(match.Value))
            .Where(static name => name.Length > 0),
    ];

    [GeneratedRegex("""(?:"[^"]*")+|[^\s,]+""")]
    private static partial Regex ListedName();

    private static string OneOf(string key, string value, params string[] allowed) =>
        Array.Find(allowed, each => each.Equals(value, StringComparison.OrdinalIgnoreCase)) ?? throw Invalid(key, value);

    // A positive interval is east of Greenwich, whereas the same digits in a POSIX zone name are west.
    private static SqlTimeZone ZoneOfInterval(string value) =>
        IntervalParser.Parse(value.Split('\'')[1], IntervalStyle.Postgres) is { Months: 0, Days: 0 } offset
        && offset.Microseconds / 1_000_000 is > -16 * 3_600 and < 16 * 3_600 and long seconds
            ? SqlTimeZone.Fixed((int)seconds)
            : throw new SqlException(SqlState.InvalidParameterValue, $"invalid value for parameter \"TimeZone\": \"{value}\"");

    private static string RequireDefault(string key, string value) =>
        value == SessionSettings.DefaultOf(key) ? value : throw SqlException.NotSupported($"{key} = {value}");

    private static string ToFlag(string key, string value) => value.ToLowerInvariant() switch
    {
        "on" or "true" or "t" or "yes" or "y" or "1" => "on",
        "off" or "false" or "f" or "no" or "n" or "0" => "off",
        _ => throw new SqlException(SqlState.InvalidParameterValue, $"parameter \"{key}\" requires a Boolean value"),
    };

    private static long Parse(string key, string value, (string Name, double Size)[] units, int min, int max = int.MaxValue)
    {
        string text = ToDecimal(value);
        int end = text.AsSpan().LastIndexOfAnyInRange('0', '9') + 1;
        string unit = text[end..].Trim();
        double size = unit.Length == 0 ? 1 : Array.Find(units, each => each.Name == unit).Size;
        if (size == 0 || !double.TryParse(text.AsSpan(0, end), NumberStyles.Float, CultureInfo.InvariantCulture, out double number))
            throw Invalid(key, value);
        double amount = Math.Round(number * size);
        return amount >= min && amount <= max ? (long)amount : throw new SqlException(
            SqlState.InvalidParameterValue, $"{value} is outside the valid range for parameter \"{key}\" ({min} .. {max})");
    }

    /// <summary>Rewrites a leading hexadecimal or octal integer, so that <c>0x400kB</c> and <c>02000kB</c> give <c>1024 kB</c>.</summary>
    private static string ToDecimal(string value) => HexOrOctal().Replace(value, match =>
    {
        bool isHex = match.Value is [_, 'x' or 'X', ..];
        double number = match.Value[(isHex ? 2 : 1)..]
            .Aggregate(0.0, (sum, digit) => (sum * (isHex ? 16 : 8)) + Convert.ToInt32(digit.ToString(), 16));
        return number.ToString("F0", CultureInfo.InvariantCulture) + (match.Index + match.Length < value.Length ? " " : "");
    });

    // A number with a fraction or an exponent is decimal, even if it starts with a zero.
    [GeneratedRegex(@"(?<=^\s*[+-]?)0(?:[xX][0-9a-fA-F]+|(?=[0-9])(?>[0-7]*)(?![.eE]))")]
    private static partial Regex HexOrOctal();

    /// <summary>Formats an amount in the largest unit that leaves no fraction.</summary>
    private static string Show(long amount, (string Name, double Size)[] units)
    {
        (string name, double size) = amount <= 0 ? ("", 1) : Array.Find(units, each => amount % each.Size == 0);
        return string.Create(CultureInfo.InvariantCulture, $"{amount / size}{name}");
    }

    /// <summary>
    /// Returns the canonical encoding name, which drivers compare. SQL_ASCII means no conversion, so the bytes are UTF-8 too.
    /// </summary>
    private static string NormalizeEncoding(string value) => string.Concat(value.Where(char.IsAsciiLetterOrDigit)).ToUpperInvariant() switch
    {
        "UTF8" or "UNICODE" => "UTF8",
        "SQLASCII" => "SQL_ASCII",
        _ => ClientEncoding.Find(value)?.Name ?? throw SqlException.NotSupported($"Client encoding {value}"),
    };

    private static SqlException Invalid(string key, string value) =>
        new(SqlState.InvalidParameterValue, $"invalid value for parameter \"{key}\": \"{value}\"");

    public static long ParseFloatDigits(string value) => Parse("extra_float_digits", value, [], min: -15, max: 3);
}
