using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>The phases of an online schema change, in order.</summary>
internal enum RebuildPhase
{
    Initializing,
    Scanning,
    Loading,
    CatchingUp,
    WaitingForWriters,
    Finishing,
    Committing,
}

/// <summary>A row of <c>pg_stat_progress_create_index</c>. The session that runs the DDL writes it, and any session reads it.</summary>
internal sealed class RebuildProgress(IRowsSession session, Table table, string command)
{
    public int ProcessId { get; } = session.ProcessId;

    public string DatabaseName { get; } = session.DatabaseName;

    public DatabaseId Database { get; } = session.Engine.Database;

    public Table Table { get; } = table;

    public string Command { get; } = command;

    public RebuildPhase Phase { get; set; }

    public long RowsDone { get; set; }

    /// <summary>The number of rows in the table, or 0 until the scan has ended.</summary>
    public long RowsTotal { get; set; }

    /// <summary>The name of the closest phase in PostgreSQL.</summary>
    public string PhaseName => Phase switch
    {
        RebuildPhase.Initializing => "initializing",
        RebuildPhase.Scanning => "building index: scanning table",
        RebuildPhase.Loading => "building index: loading tuples in tree",
        RebuildPhase.WaitingForWriters => "waiting for writers before validation",
        _ => "index validation: scanning table",
    };
}
