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

    public static SqlException MultirangeOf(SqlType range, int position) =>
        SqlException.NotSupported($"The multirange type of {range.Name}", position);
}
