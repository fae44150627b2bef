using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>
/// The signatures of functions that may wait, such as <c>pg_advisory_lock</c>. A plan step runs them: see <see cref="SessionCall"/>.
/// </summary>
internal static class WaitingFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string key in (string[])["int8", "int4, int4"])
        {
            foreach (string mode in (string[])["", "_shared"])
            {
                Add(catalog, $"pg_advisory_lock{mode}({key}) void");
                Add(catalog, $"pg_advisory_xact_lock{mode}({key}) void");
                Add(catalog, $"pg_try_advisory_lock{mode}({key}) bool");
                Add(catalog, $"pg_try_advisory_xact_lock{mode}({key}) bool");
                Add(catalog, $"pg_advisory_unlock{mode}({key}) bool");
            }
        }

        Add(catalog, "pg_advisory_unlock_all() void");
        Add(catalog, "pg_cancel_backend(int4) bool");
        Add(catalog, "pg_terminate_backend(int4) bool");
        Add(catalog, "pg_blocking_pids(int4) int4[]");
        Add(catalog, "pg_isolation_test_session_is_blocked(int4, int4[]) bool");
        Add(catalog, "pg_sleep(float8) void");
        Add(catalog, "pg_sleep_for(interval) void");
        Add(catalog, "pg_sleep_until(timestamptz) void");
        foreach (string size in (string[])["relation", "table", "indexes", "total_relation"])
            Add(catalog, $"pg_{size}_size(regclass) int8");
        Add(catalog, "pg_relation_size(regclass, text) int8");
        Add(catalog, "pg_stat_get_live_tuples(oid) int8");
        Add(catalog, "pg_stat_get_dead_tuples(oid) int8");
        foreach (string key in (string[])["name", "oid"])
        {
            Add(catalog, $"pg_database_size({key}) int8");
            Add(catalog, $"pg_tablespace_size({key}) int8");
        }

        foreach (string position in (string[])["lsn", "insert_lsn", "flush_lsn"])
            Add(catalog, $"pg_current_wal_{position}() pg_lsn");
        Add(catalog,
            "pg_create_logical_replication_slot(slot_name name, plugin name, temporary bool = false, twophase bool = false) record");
        Add(catalog, "pg_replication_slot_advance(slot_name name, upto_lsn pg_lsn) record");
        Add(catalog, "pg_drop_replication_slot(name) void");
        foreach (string content in (string[])["text", "bytea"])
        {
            Add(catalog,
                $"pg_logical_emit_message(transactional bool, prefix text, message {content}, flush bool = false) pg_lsn");
        }

        foreach (string filter in (string[])["", "oid", "oid, oid", "oid, oid, int8"])
            Add(catalog, $"pg_stat_statements_reset({filter}) void");
    }

    public static void Add(FunctionCatalog catalog, string signature, Volatility volatility = Volatility.Volatile) =>
        catalog.Add(signature, static (_, _) => throw SqlException.NotSupported("This function in this place"), volatility);
}
