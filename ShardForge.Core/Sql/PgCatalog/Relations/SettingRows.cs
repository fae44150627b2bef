using System.Globalization;
using ShardForge.Sql.Catalog.Sessions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_settings</c>. Unlike SHOW, it gives times and sizes as plain numbers, which tools cast.</summary>
internal static class SettingRows
{
    private sealed record Setting(string Key, string Value, string ResetValue)
    {
        public string Default => SessionSettings.DefaultOf(Key);
    }

    public static SystemRows Create() => new SystemRows<Setting>(static server => server.Session.Settings.Values
        .Where(static pair => SessionSettings.IsListed(pair.Key))
        .Select(pair => new Setting(pair.Key, pair.Value, server.Session.Settings.ResetValueOf(pair.Key))))
    {
        ["name"] = static setting => Text(SessionSettings.ProperName(setting.Key)),
        ["setting"] = static setting => Text(SettingParser.WithoutUnit(setting.Key, setting.Value)),
        ["unit"] = static setting => Text(SettingParser.UnitOf(setting.Key)),
        ["category"] = static _ => Text("Client Connection Defaults"),
        ["short_desc"] = static _ => Text(""),
        ["context"] = static setting => Text(SessionSettings.IsFixed(setting.Key) ? "internal"
            : SessionSettings.IsFixedAtStart(setting.Key) ? "superuser-backend"
            : SessionSettings.IsForSuperusers(setting.Key) ? "superuser" : "user"),
        ["vartype"] = static setting => Text(TypeOf(setting)),
        ["source"] = static setting => Text(setting.Value == setting.Default ? "default" : "session"),
        ["boot_val"] = static setting => Text(SettingParser.WithoutUnit(setting.Key, setting.Default)),
        ["reset_val"] = static setting => Text(SettingParser.WithoutUnit(setting.Key, setting.ResetValue)),
        ["pending_restart"] = static _ => Flag(false),
    };

    private static string TypeOf(Setting setting) => setting.Key switch
    {
        "archive_mode" or "bytea_output" or "client_min_messages" or "constraint_exclusion" or "debug_parallel_query"
            or "default_toast_compression" or "default_transaction_isolation" or "intervalstyle" or "log_error_verbosity"
            or "log_min_error_statement" or "log_min_messages" or "log_statement" or "password_encryption" or "plan_cache_mode"
            or "session_replication_role" or "stats_fetch_consistency" or "synchronous_commit" or "track_functions"
            or "transaction_isolation" or "wal_compression" or "wal_level" or "xmloption" => "enum",
        "hnsw.iterative_scan" or "ivfflat.iterative_scan" => "enum",
        "hnsw.scan_mem_multiplier" => "real",
        "server_version" => "string",
        "geqo_seed" or "geqo_selection_bias" or "hash_mem_multiplier" or "recursive_worktable_factor" or "vacuum_cost_delay" => "real",
        var key when key.EndsWith("_cost", StringComparison.Ordinal) => "real",
        _ when setting.Default is "on" or "off" => "bool",
        var key when long.TryParse(SettingParser.WithoutUnit(key, setting.Default), CultureInfo.InvariantCulture, out _) => "integer",
        _ => double.TryParse(setting.Default, CultureInfo.InvariantCulture, out _) ? "real" : "string",
    };
}
