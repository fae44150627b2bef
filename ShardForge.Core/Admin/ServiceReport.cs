namespace ShardForge.Admin;

/// <summary>What a node tells all others about the application's services that it leads, or that have failed on it. Sent as JSON.</summary>
internal sealed record ServiceReport(string Node, IReadOnlyList<ServiceState> Services);

/// <summary>One service on one node.</summary>
/// <param name="Name">The name, which is the same on all copies.</param>
/// <param name="IsElected">Whether it runs on one copy, and not on every one.</param>
internal sealed record ServiceState(string Name, bool IsElected)
{
    /// <summary>How long its present run or term has lasted, or null if it does not run here now.</summary>
    public TimeSpan? RunsFor { get; init; }

    /// <summary>Whether that run has done a piece of work, which shows that it has got past the earlier failures.</summary>
    public bool HasProgressed { get; init; }

    /// <summary>How often it has failed in a row on this node.</summary>
    public int Failures { get; init; }

    /// <summary>How long a run has to last before those failures are forgotten.</summary>
    public TimeSpan Probation { get; init; }

    public string? LastError { get; init; }

    public TimeSpan SinceLastError { get; init; }

    /// <summary>Why its table cannot be watched, if it has waited for that for some time.</summary>
    public string? WaitsFor { get; init; }
}
