namespace ShardForge.Metadata.History;

/// <summary>The oldest open snapshot of each node, as the nodes have reported it: versions that such a snapshot can see are not removed
/// (R28). Not thread-safe: its owner's lock.</summary>
/// <remarks>
/// A node reports, with each request, a timestamp below which none of its snapshots is open or will be: its oldest open one, or with none
/// open the highest it was ever given. What a request is answered with is above that report, so it is counted as open until the next report
/// by the report alone, in whatever order delayed requests arrive.
/// <para>A node that does not reach the leader is heard through another, which counts it among its own (<see cref="ForwardedSnapshots"/>):
/// for as long as that one would be counted here.</para>
/// <para>Every node asks at least each ten seconds. One that is silent for far longer is down or cut off, and holds back nobody's history:
/// else the disks of the others would fill up until it is back. Should it have a snapshot that is older than the history window, that one's
/// reads fail with a typed error, as all below the limit do.</para>
/// </remarks>
/// <param name="timeProvider">Measures how long a node has been silent.</param>
/// <param name="silenceMax">After so long without a report a node is not counted.</param>
internal sealed class SnapshotReports(TimeProvider timeProvider, TimeSpan silenceMax)
{
    /// <summary>At the oracle's leader.</summary>
    internal static readonly TimeSpan SilenceMax = TimeSpan.FromMinutes(1);

    /// <summary>At a node that passes requests on: until the next of one that still needs it. One that found the leader by itself holds
    /// back nobody's history through another.</summary>
    internal static readonly TimeSpan PassedOnMax = TimeSpan.FromSeconds(20);

    private readonly Dictionary<string, (Timestamp Oldest, long Moment)> _reports = new(StringComparer.Ordinal);
    private long _begun = timeProvider.GetTimestamp();

    /// <param name="nodeId">Who says so.</param>
    /// <param name="oldest">Its oldest one.</param>
    /// <param name="isForwarded">It passes on another node's request. One of the first release tells that node's snapshot and not its own,
    /// so this takes nothing back.</param>
    public void Report(string nodeId, Timestamp oldest, bool isForwarded = false)
    {
        if (isForwarded && _reports.TryGetValue(nodeId, out (Timestamp Oldest, long Moment) known)
                && timeProvider.GetElapsedTime(known.Moment) < silenceMax)
            oldest = Timestamp.Earlier(oldest, known.Oldest);
        _reports[nodeId] = (oldest, timeProvider.GetTimestamp());
    }

    /// <summary>A new leader knows nothing until each node has reported, or has had the time to.</summary>
    public void Clear()
    {
        _reports.Clear();
        _begun = timeProvider.GetTimestamp();
    }

    /// <summary>No snapshot below this one is open on any of the nodes that are there; zero while one has not reported.</summary>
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

    /// <summary>The oldest of all that were reported and still count; <see cref="Timestamp.Max"/>: there is none.</summary>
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
