namespace ShardForge.Admin;

/// <summary>The progress of the cluster's latest purge, and the data keys that the nodes use.</summary>
public sealed record PurgeStatus
{
    /// <summary>How far the purge has come.</summary>
    public PurgeState State { get; init; }

    /// <summary>When the purge was started, by the cluster's clock, or null if there has been none.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>What the purge is waiting for, such as a snapshot, a slot, a backup chain or a node, in whole sentences.</summary>
    public IReadOnlyList<string> Obstacles { get; init; } = [];

    /// <summary>
    /// Once the purge is done, the populated materialized views of all databases, as <c>database.schema.name</c>. Each keeps the rows of
    /// its last refresh, which a purge takes for live data.
    /// </summary>
    public IReadOnlyList<string> MaterializedViews { get; init => field = value ?? []; } = [];

    /// <summary>The storage nodes, by name.</summary>
    public IReadOnlyList<NodePurgeStatus> Nodes { get; init; } = [];
}
