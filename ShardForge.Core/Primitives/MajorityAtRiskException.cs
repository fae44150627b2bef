namespace ShardForge;

/// <summary>
/// A node cannot be removed now, because some shard would lose its majority (quorum) of responding replicas. Nothing was changed;
/// transient.
/// </summary>
/// <remarks>
/// Retry when the unresponsive nodes are back or have been removed. Removing a node that is down is never refused for this reason.
/// </remarks>
public sealed class MajorityAtRiskException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The shards, the nodes that do not answer, and what to do.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public MajorityAtRiskException(string message, Exception? innerException = null) : base(message, isTransient: true, innerException) { }
}
