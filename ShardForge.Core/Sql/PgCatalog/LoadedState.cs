using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Monitoring;

namespace ShardForge.Sql.PgCatalog;

/// <summary>What one statement has fetched for the system views. Each member is null until a view that needs it is read.</summary>
internal sealed class LoadedState
{
    /// <summary>The clients of all nodes, for <c>pg_stat_activity</c>.</summary>
    public List<ClientReport>? Clients { get; set; }

    /// <summary>The locks and waits of all nodes, for <c>pg_locks</c> and <c>pg_stat_activity</c>.</summary>
    public WaitForGraph? Waits { get; set; }

    /// <summary>The background tasks of all nodes, for <c>shardforge_tasks</c>.</summary>
    public IReadOnlyList<BackgroundTaskStatus>? Tasks { get; set; }

    public List<ReplicationSlot>? Slots { get; set; }

    /// <summary>The clients of all nodes, of which nothing is hidden yet.</summary>
    public List<ClientReport>? SlotUsers { get; set; }

    public ClusterStatements? Statements { get; set; }

    public List<SlowExecution>? Slow { get; set; }

    public List<ClusterEvent>? Events { get; set; }

    public Dictionary<UsageKey, RelationUsage>? Usage { get; set; }

    /// <summary>The sizes of all tables and indexes.</summary>
    public RelationSizes? Sizes { get; set; }

    public bool? IsDatabaseDropped { get; set; }

    /// <summary>The statistics of each table, by its id.</summary>
    public Dictionary<long, TableStatistics?>? Statistics { get; set; }

    /// <summary>The last value of each sequence that was used and that the user may read, by its id, for <c>pg_sequences</c>.</summary>
    public Dictionary<long, long>? LastValues { get; set; }
}
