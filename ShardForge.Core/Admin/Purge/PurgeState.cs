namespace ShardForge.Admin;

/// <summary>How far the cluster's latest purge has come.</summary>
public enum PurgeState
{
    /// <summary>No purge has been started.</summary>
    None,

    /// <summary>The purge is under way, or waits for something that <see cref="PurgeStatus.Obstacles"/> names.</summary>
    Running,

    /// <summary>No node has a file with data from before the purge's start.</summary>
    Done,

    /// <summary>The purge was cancelled. What it has rewritten stays so.</summary>
    Cancelled,
}
