namespace ShardForge;

/// <summary>
/// Work that runs on exactly one copy of the application: a leader service, a consumer of a table, or a call of <c>RunAsLeaderAsync</c>.
/// </summary>
public sealed record LeaderServiceStatus
{
    /// <summary>The name under which the copies elect a leader.</summary>
    public required string Name { get; init; }

    /// <summary>The node of the copy that runs the work, or null if none is known to. It may be a client node.</summary>
    public string? LeaderNodeId { get; init; }

    /// <summary>
    /// How often the work has failed in a row, on all copies together. From three failures on, the cluster is
    /// <see cref="ClusterHealth.Degraded"/>.
    /// </summary>
    public int Failures { get; init; }

    /// <summary>The last of those failures, or what the work waits for. Null if there is neither.</summary>
    public string? LastError { get; init; }
}
