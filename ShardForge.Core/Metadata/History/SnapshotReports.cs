namespace ShardForge.Metadata.History;

/// <summary>
/// Tracks the oldest open MVCC snapshot that each node has reported, so that the versions it can see are not garbage collected (R28). The
/// owner's lock guards this class.
/// </summary>
/// <remarks>
/// With each timestamp request, a node reports a lower bound of its current and future snapshots: its oldest open one or, if none is open,
/// the highest timestamp it has received. The response is above that bound, so the report also protects a snapshot at the new timestamp, in
/// whatever order delayed requests arrive.
/// <para>A node that cannot reach the leader reports through another node, which includes it in its own reports for a while
/// (<see cref="ForwardedSnapshots"/>).</para>
/// <para>Every node sends a request at least every ten seconds. One that is silent for much longer is down or partitioned, and is ignored
/// so that it cannot fill the others' disks. If it has a snapshot older than the history window, that snapshot's reads fail with a typed
/// error, like all reads below the history limit.</para>
/// </remarks>
/// <param name="timeProvider">Measures how long a node has been silent.</param>
/// <param name="silenceMax">The time without a report after which a node is ignored.</param>
internal sealed class SnapshotReports(TimeProvider timeProvider, TimeSpan silenceMax)
{
    /// <summary>How long a report stays valid on the oracle's leader.</summary>
    internal static readonly TimeSpan SilenceMax = TimeSpan.FromMinutes(1);

    /// <summary>
    /// How long a report stays valid on a forwarding node. This covers the interval between requests, but lets the report expire once its
    /// sender reaches the leader directly.
    /// </summary>
    internal static readonly TimeSpan ForwardedMax = TimeSpan.FromSeconds(20);

    private readonly Dictionary<string, (Timestamp Oldest, long Moment)> _reports = new(StringComparer.Ordinal);
    private long _begun = timeProvider.GetTimestamp();

    /// <param name="nodeId">The reporting node.</param>
    /// <param name="oldest">The lower bound of its snapshots.</param>
    /// <param name="isForwarded">Whether the node forwarded another node's request. The first release then reports only that node's
    /// snapshot, so such a report never raises the bound.</param>
    public void Report(string nodeId, Timestamp oldest, bool isForwarded = false)
    {
        if (isForwarded && _reports.TryGetValue(nodeId, out (Timestamp Oldest, long Moment) known)
                && timeProvider.GetElapsedTime(known.Moment) < silenceMax)
            oldest = Timestamp.Earlier(oldest, known.Oldest);
        // Client nodes come and go, each with a new id, so a new one is the occasion to drop the expired reports.
        if (!_reports.ContainsKey(nodeId))
            _ = Oldest();
        _reports[nodeId] = (oldest, timeProvider.GetTimestamp());
    }

    /// <summary>Forgets all reports. A new leader knows no bound until each node has reported or timed out.</summary>
    public void Clear()
    {
        _reports.Clear();
        _begun = timeProvider.GetTimestamp();
    }

    /// <summary>A lower bound of the snapshots on all live nodes, or zero while one of them has not reported.</summary>
    public Timestamp Oldest(IReadOnlyList<NodeInfo> nodes)
    {
        Timestamp oldest = Timestamp.Max;
        foreach (NodeInfo node in nodes)
        {
            (Timestamp reported, long moment) = _reports.GetValueOrDefault(node.NodeId, (Timestamp.Zero, _begun));
            if (!node.IsRemoved && timeProvider.GetElapsedTime(moment) < silenceMax)
                oldest = Timestamp.Earlier(oldest, reported);
        }

        return oldest;
    }

    /// <summary>The oldest of the unexpired reports, or <see cref="Timestamp.Max"/> if there is none.</summary>
    public Timestamp Oldest()
    {
        Timestamp oldest = Timestamp.Max;
        foreach ((string node, (Timestamp reported, long moment)) in _reports)
        {
            if (timeProvider.GetElapsedTime(moment) < silenceMax)
                oldest = Timestamp.Earlier(oldest, reported);
            else
                _reports.Remove(node);
        }

        return oldest;
    }
}
