using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The system information functions that exist for compatibility and always return NULL.</summary>
internal static class NullFunctions
{
    private static readonly string[] s_signatures =
    [
        // Files, which tables share with all other tables of their shards.
        "pg_tablespace_location(oid) text", "pg_relation_filenode(regclass) oid", "pg_relation_filepath(regclass) text",

        // Times that are not recorded.
        "pg_last_xact_replay_timestamp() timestamptz",
        "pg_xact_commit_timestamp(xid) timestamptz",

        // Positions that only a standby has.
        "pg_last_wal_receive_lsn() pg_lsn", "pg_last_wal_replay_lsn() pg_lsn",
    ];

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string signature in s_signatures)
            catalog.Add(signature, static (_, _) => SqlValue.Null, Volatility.Stable);
    }
}
