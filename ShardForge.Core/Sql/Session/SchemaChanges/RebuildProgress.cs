using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The phases of a change of a large table, in their order.</summary>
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

/// <summary>A row of <c>pg_stat_progress_create_index</c>. Written by the change, read by any session.</summary>
internal sealed class RebuildProgress(SqlSession session, Table table, string command)
{
    public int ProcessId { get; } = session.ProcessId;

    public string DatabaseName { get; } = session.DatabaseName;

    public Table Table { get; } = table;

    public string Command { get; } = command;

    public RebuildPhase Phase { get; set; }

    public long RowsDone { get; set; }

    /// <summary>0: the scan has not ended yet.</summary>
    public long RowsTotal { get; set; }

    /// <summary>The nearest of PostgreSQL's.</summary>
    public string PhaseName => Phase switch
    {
        RebuildPhase.Initializing => "initializing",
        RebuildPhase.Scanning => "building index: scanning table",
        RebuildPhase.Loading => "building index: loading tuples in tree",
        RebuildPhase.WaitingForWriters => "waiting for writers before validation",
        _ => "index validation: scanning table",
    };
}
