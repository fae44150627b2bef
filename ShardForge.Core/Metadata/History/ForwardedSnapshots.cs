namespace ShardForge.Metadata.History;

/// <summary>The oldest open snapshots of nodes that reach the timestamp oracle only through this one (R28).</summary>
/// <remarks>The oracle knows which node has asked it, and not for whom. So this node reports, for a while, the oldest snapshot of all nodes
/// whose requests it has passed on as if it were its own.
/// <para>Threads: safe for concurrent use.</para></remarks>
internal sealed class ForwardedSnapshots(TimeProvider timeProvider)
{
    private readonly SnapshotReports _reports = new(timeProvider, SnapshotReports.PassedOnMax);     // also the lock

    /// <summary>A node whose request was passed on has said what its oldest open snapshot is.</summary>
    public void Note(string nodeId, Timestamp oldest)
    {
        lock (_reports)
            _reports.Report(nodeId, oldest);
    }

    /// <summary>What to report to the oracle: the earliest of this node's own oldest snapshot and those of the others.</summary>
    public Timestamp With(Timestamp own)
    {
        lock (_reports)
            return Timestamp.Earlier(own, _reports.Oldest());
    }
}
