using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types;

/// <summary>
/// Lists PostgreSQL types and functions that ShardForge lacks, so that their use is reported as "not supported" instead of "does not
/// exist".
/// </summary>
internal static class MissingFeatures
{
    private static readonly HashSet<string> s_types =
    [
        "anycompatiblemultirange", "internal",
    ];

    private static readonly HashSet<string> s_functions =
    [
        "area", "bound_box", "center", "diagonal", "diameter", "isclosed", "isopen", "npoints", "pclose", "popen", "radius", "slope",
        "query_to_xml", "table_to_xml", "lo_create", "lo_creat", "lo_open", "lo_get", "lo_from_bytea", "lo_import", "lo_unlink",
        "lo_close", "lo_export", "lo_lseek", "lo_lseek64", "lo_put", "lo_tell", "lo_tell64", "lo_truncate", "lo_truncate64", "loread",
        "lowrite", "height", "width", "ishorizontal", "isparallel", "isperp", "isvertical", "pg_config",
        "pg_database_collation_actual_version", "pg_encoding_max_length", "pg_extension_config_dump", "pg_extension_update_paths",
        "pg_get_catalog_foreign_keys", "pg_import_system_collations",
        "pg_rotate_logfile", "pg_safe_snapshot_blocking_pids", "pg_settings_get_flags", "pg_stat_force_next_flush",
        "pg_tablespace_databases", "int4_sum", "array_larger", "array_smaller",
        "armor", "dearmor", "pgp_key_id", "pgp_pub_encrypt", "pgp_pub_decrypt",
        "cash_words", "cashlarger", "cashsmaller", "crosstab2", "crosstab3", "crosstab4", "connectby", "normal_rand",
        "makeaclitem", "has_parameter_privilege", "pg_column_compression",
        "pg_control_system", "pg_identify_object_as_address",
        "pg_switch_wal", "pg_backup_start", "pg_backup_stop", "pg_create_physical_replication_slot",
        "pg_identify_object", "pg_notification_queue_usage",
        "pg_read_file", "pg_read_binary_file", "pg_ls_dir", "pg_reload_conf", "pg_sequence_parameters",
        "erf", "erfc", "pg_stat_get_numscans",
        "pg_stat_reset", "to_regoper", "to_regoperator",
        "array_reverse", "array_sort", "casefold", "crc32", "crc32c", "gamma", "lgamma", "has_largeobject_privilege",
        "icu_unicode_version", "unicode_assigned", "unicode_version", "jsonb_populate_record_valid", "json_exists", "json_query",
        "json_scalar", "json_serialize", "json_value", "pg_basetype", "pg_column_toast_chunk_id", "pg_get_acl", "pg_get_loaded_modules",
        "pg_get_sequence_data", "pg_get_wait_events", "pg_split_walfile_name", "pg_clear_attribute_stats", "pg_clear_relation_stats",
        "to_bin", "to_oct", "to_regtypemod", "uuid_extract_timestamp", "uuid_extract_version", "uuidv4", "xmltext",
    ];

    // PostgreSQL 17 and 18 have added these to functions that exist here.
    private static readonly HashSet<string> s_overloads =
    [
        "json_strip_nulls(json, boolean)", "jsonb_strip_nulls(jsonb, boolean)", "max(bytea)", "min(bytea)", "max(record)", "min(record)",
        "random(integer, integer)", "random(bigint, bigint)", "random(numeric, numeric)", "reverse(bytea)",
    ];

    private static readonly string[] s_functionPrefixes =
    [
        "brin_summarize_", "brin_desummarize_", "cursor_to_xml", "database_to_xml", "query_to_xml", "schema_to_xml", "table_to_xml",
        "gin_clean_pending_list", "hash_array", "hash_record", "jsonb_hash", "satisfies_hash_partition", "pg_control_", "pg_logical_",
        "pg_ls_", "pg_replication_", "pg_stat_file", "pg_stat_get_", "pg_stat_reset", "pg_wal", "pg_create_restore_point",
        "pg_current_logfile", "pg_filenode_relation", "pg_get_object_address", "pg_last_committed_xact", "pg_promote",
    ];

    public static bool IsType(ObjectName name) =>
        (name.Schema is null or "pg_catalog" && s_types.Contains(name.Name)) || name.Name == "sparsevec";

    public static bool IsFunction(ObjectName name) => IsType(name) || s_functions.Contains(name.Name)
        || Array.Exists(s_functionPrefixes, prefix => name.Name.StartsWith(prefix, StringComparison.Ordinal));

    /// <summary>Whether a call, with the types of its arguments, is one that a later PostgreSQL has.</summary>
    public static bool IsOverload(string call) => s_overloads.Contains(call);

    /// <summary>Whether a cast is one between bytes and an integer, which PostgreSQL 18 has.</summary>
    public static bool IsCast(SqlType source, SqlType target) =>
        (source.Name, target.Name) is ("bytea", "int2" or "int4" or "int8") or ("int2" or "int4" or "int8", "bytea");

    public static SqlException MultirangeOf(SqlType range, int position) =>
        SqlException.NotSupported($"The multirange type of {range.Name}", position);
}
