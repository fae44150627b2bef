namespace ShardForge.Metadata.History;

/// <summary>Tracks the oldest open snapshots of nodes that reach the timestamp oracle only through this node (R28).</summary>
/// <remarks>
/// The oracle knows only which node sent a request. So for a while, this node reports the oldest snapshot of the nodes whose requests it
/// forwarded as if it were its own.
/// <para>The class is thread-safe.</para>
/// </remarks>
internal sealed class ForwardedSnapshots(TimeProvider timeProvider)
{
    private readonly SnapshotReports _reports = new(timeProvider, SnapshotReports.ForwardedMax);     // also the lock

    /// <summary>Records the oldest open snapshot of a node whose request was forwarded.</summary>
    public void Note(string nodeId, Timestamp oldest)
    {
        lock (_reports)
            _reports.Report(nodeId, oldest);
    }

    /// <summary>The timestamp to report to the oracle: the earliest of this node's oldest snapshot and the forwarded ones.</summary>
    public Timestamp With(Timestamp own)
    {
        lock (_reports)
            return Timestamp.Earlier(own, _reports.Oldest());
    }
}
