using System.Collections.Concurrent;
using System.Net;
using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>
/// Decides which peers may connect: members of this cluster that run on their registered data directory, and not on a restored copy of it
/// (R38, R42).
/// </summary>
/// <remarks>
/// A non-member that names the same cluster may send formation and join requests, but only members get a lasting link. For each data
/// directory, the latest run and the end of its log are remembered. A run that starts with a shorter log is a restored copy, and
/// is refused. Acknowledgements carry the sender's log end, so a node that counts one knows how long that log must be. The metadata group
/// durably stores the open counters, and the log ends at each segment roll.
/// <para>The network needs the policy before the metadata service exists, so <paramref name="current"/> returns null until the node is a
/// member.</para>
/// <para>A restored copy of a whole machine that matches in all of these values is not detected. The class is thread-safe, and log ends are
/// recorded without a lock.</para>
/// </remarks>
/// <param name="nodeId">This node's id.</param>
/// <param name="clusterName">The configured cluster name.</param>
/// <param name="initialMembers">The configured initial members, which are empty for a single or joining node.</param>
/// <param name="current">Returns the latest cluster state, or null if the node is not a member yet.</param>
internal sealed class MembershipPolicy(string nodeId, string clusterName, IReadOnlyCollection<string> initialMembers,
    Func<ClusterState?> current) : IHandshakePolicy
{
    private readonly Func<ClusterState?> _current = current;
    private readonly Lock _gate = new();
    private readonly Dictionary<Guid, ObservedRun> _seen = [];
    private readonly Dictionary<Guid, (ulong Run, ulong LogEnd)> _overtaken = [];
    private readonly ConcurrentDictionary<ulong, ObservedRun> _runs = new();       // what was observed of each run of a node
    private readonly ConcurrentDictionary<string, SuspectedCopy> _copies = new(StringComparer.Ordinal);

    public UnsupportedNodes Unsupported { get; init; } = new();

    public bool IsClient { get; init; }

    /// <summary>Tells whether this node has been refused itself.</summary>
    public Func<bool> IsRefused { get; init; } = static () => false;

    /// <summary>The storage nodes whose last link was refused as that of an old copy.</summary>
    public IEnumerable<SuspectedCopy> Copies => _copies.Select(static copy => copy.Value);

    public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction)
    {
        ClusterState? state = _current();
        if (!string.Equals(remote.ClusterName, clusterName, StringComparison.Ordinal))
            return HandshakeVerdict.Refuse(RefusalCode.WrongCluster,
                $"node {nodeId} is of cluster '{clusterName}', not of '{remote.ClusterName}'");
        bool isOwnCall = direction == LinkDirection.Outgoing && remote.Purpose == HandshakePurpose.Call;
        if (state is not null && !isOwnCall && remote.ClusterId != Guid.Empty && remote.ClusterId != state.ClusterId)
            return HandshakeVerdict.Refuse(RefusalCode.WrongCluster,
                $"node {nodeId} is of the cluster with the id {state.ClusterId}, not of {remote.ClusterId}");
        if (remote.Role == PeerRole.Client && remote.FeatureLevel < state?.FeatureLevel)
            return HandshakeVerdict.Refuse(RefusalCode.FeatureLevel,
                $"the cluster has feature level {state.FeatureLevel}, {remote.NodeId} knows {remote.FeatureLevel}");
        if (state is not { FeatureLevel: >= FeatureLevels.MinSupported } && UnsupportedNodes.IsUnsupported(remote))
            return RefuseUnsupported(state, remote);

        if (isOwnCall && state is not null && _copies.TryGetValue(remote.NodeId, out SuspectedCopy? suspect))
            JudgeAgain(state, suspect, remote);
        if (remote.Purpose != HandshakePurpose.Link || remote.Role == PeerRole.Client)
            return HandshakeVerdict.Accept;

        // A refused node must not count towards a peer's majority, and what its directory remembers must not stop a sound peer.
        if (IsRefused())
            return HandshakeVerdict.Refuse(RefusalCode.NotAllowed, $"node {nodeId} takes no part in its cluster, and its status says why");
        if (state is null)
        {
            // This node is not a member yet, but a configured peer that has already formed may connect early.
            return initialMembers.Count == 0 || initialMembers.Contains(remote.NodeId)
                ? HandshakeVerdict.Accept
                : HandshakeVerdict.Refuse(RefusalCode.UnknownNode, $"{remote.NodeId} is no initial member as node {nodeId} is configured");
        }

        HandshakeVerdict verdict = CheckMember(state, remote);
        if (verdict.IsAccepted)
            verdict = IsClient ? CompareWithTold(remote) : Remember(remote, state.FindNode(remote.NodeId)!.OpenCounter);
        if (verdict.Code != RefusalCode.StaleCopy)
        {
            _copies.TryRemove(remote.NodeId, out _);
            return verdict;
        }

        // A client node keeps away from a copy, but has no say in whether it serves.
        bool isConfirmed = _copies.GetValueOrDefault(remote.NodeId) is { IsConfirmed: true } known && known.Hello.Run == remote.Run;
        _copies[remote.NodeId] = new(remote, verdict.Text, isConfirmed);
        return IsClient ? verdict with { Code = RefusalCode.NotAllowed } : verdict;
    }

    /// <summary>Records the durable log end that a peer's run reports. Runs that never connected or were superseded are ignored.</summary>
    public void NoteLogEnd(DurableLogEnd reach)
    {
        if (_runs.TryGetValue(reach.Run, out ObservedRun? seen))
            seen.Raise((ulong)reach.End);
    }

    /// <summary>Returns the latest known run of a peer's directory, or null.</summary>
    public DirectoryRun? FindRun(Guid instanceId)
    {
        lock (_gate)
            return _seen.TryGetValue(instanceId, out ObservedRun? seen) ? new(instanceId, seen.OpenCounter, seen.Run, seen.LogEnd) : null;
    }

    /// <summary>Returns the runs that came before that one, if the peer has listed them in a handshake since this node's start.</summary>
    public IReadOnlyList<DirectoryRun> FindEarlierRuns(Guid instanceId)
    {
        lock (_gate)
            return _seen.GetValueOrDefault(instanceId)?.EarlierRuns ?? [];
    }

    /// <summary>Adds a registered run of a peer's directory, which this node has stored or, as a client node, has been told.</summary>
    public void Recall(DirectoryRun run)
    {
        lock (_gate)
        {
            if (_seen.TryGetValue(run.InstanceId, out ObservedRun? earlier))
                _runs.TryRemove(earlier.Run, out _);
            _runs[run.Run] = _seen[run.InstanceId] = new ObservedRun(run);
        }
    }

    // The refused hello may be that of a copy which has been stopped since, or may have waited to be accepted while this node was paused.
    private void JudgeAgain(ClusterState state, SuspectedCopy suspect, HandshakeHello answer)
    {
        // Only the hello of a link lists the earlier runs, which do not change during a run.
        answer = answer with { EarlierRuns = suspect.Hello.EarlierRuns };
        if (suspect.Hello.Run == answer.Run
            && (CheckMember(state, answer).Code == RefusalCode.StaleCopy || !CompareWithTold(answer).IsAccepted))
        {
            _copies.TryUpdate(answer.NodeId, suspect with { IsConfirmed = true }, suspect);
        }
        else
        {
            _copies.TryRemove(answer.NodeId, out _);
        }
    }

    private HandshakeVerdict CompareWithTold(HandshakeHello remote)
    {
        lock (_gate)
            return _seen.TryGetValue(remote.InstanceId, out ObservedRun? seen) ? Compare(seen, remote) : HandshakeVerdict.Accept;
    }

    private HandshakeVerdict RefuseUnsupported(ClusterState? state, HandshakeHello remote)
    {
        // A client node counts, because the metadata group does not raise the level while an older one is connected.
        if (state is null || remote.Role == PeerRole.Client || state.FindNode(remote.NodeId) is { IsRemoved: false })
            Unsupported.Note(remote);
        return HandshakeVerdict.Refuse(RefusalCode.FeatureLevel,
            $"node {nodeId} shares a cluster only with version 0.7 or later, and {remote.NodeId} is older");
    }

    private HandshakeVerdict CheckMember(ClusterState state, HandshakeHello remote) => state.FindNode(remote.NodeId) switch
    {
        null => HandshakeVerdict.Refuse(RefusalCode.UnknownNode,
            $"{remote.NodeId} is no node of cluster '{state.ClusterName}', as of version {state.Version}"),
        { IsRemoved: true } =>
            HandshakeVerdict.Refuse(RefusalCode.NodeRemoved, $"{remote.NodeId} was taken out of cluster '{state.ClusterName}'"),
        NodeInfo node when node.InstanceId != Guid.Empty && node.InstanceId != remote.InstanceId =>
            HandshakeVerdict.Refuse(RefusalCode.InstanceConflict,
                $"{remote.NodeId} is known with the data directory {node.InstanceId}, not with {remote.InstanceId}"),
        NodeInfo node when node.OpenCounter > remote.OpenCounter =>
            HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"{remote.NodeId} was open {node.OpenCounter} times, its directory says {remote.OpenCounter}"),
        NodeInfo node when node.OpenCounter == remote.OpenCounter && node.LogEnd > remote.LogEnd && MayBeOvertaken(node, remote) =>
            HandshakeVerdict.Refuse(RefusalCode.Closing, $"{remote.NodeId} has reported a longer log since this handshake began"),
        NodeInfo node when node.LogEnd > (remote.OpenCounter > node.OpenCounter ? remote.LogEndAtStart : remote.LogEnd) =>
            HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"the log of {remote.NodeId} is known to reach {node.LogEnd:N0}, now it ends at {remote.LogEnd:N0}, and began this run "
                + $"with {remote.LogEndAtStart:N0}"),
        _ when remote.FeatureLevel < (uint)state.FeatureLevel =>
            HandshakeVerdict.Refuse(RefusalCode.FeatureLevel,
                $"the cluster has feature level {state.FeatureLevel}, {remote.NodeId} knows {remote.FeatureLevel}"),
        _ => HandshakeVerdict.Accept,
    };

    /// <summary>
    /// Whether a handshake may be older than the node's own report of its log end. The next attempt of a genuine node reaches that end,
    /// and that of a copy which repeats the run does not.
    /// </summary>
    private bool MayBeOvertaken(NodeInfo node, HandshakeHello remote)
    {
        lock (_gate)
        {
            (ulong run, ulong end) = _overtaken.GetValueOrDefault(remote.InstanceId);
            if (run == remote.Run && remote.LogEnd < end)
                return false;
            _overtaken[remote.InstanceId] = (remote.Run, node.LogEnd);
            return true;
        }
    }

    private HandshakeVerdict Remember(HandshakeHello remote, ulong registeredRun)
    {
        lock (_gate)
        {
            if (_seen.TryGetValue(remote.InstanceId, out ObservedRun? seen))
            {
                // This node may have accepted a copy that others refused, so that it was never registered.
                if (seen.OpenCounter > registeredRun && seen.IsCopyOf(remote))
                    return Adopt(remote, seen);
                if (Compare(seen, remote) is { IsAccepted: false } copy)
                    return copy;
                if (remote.OpenCounter == seen.OpenCounter && !Equals(remote.AdvertisedEndPoint, seen.Address ??= remote.AdvertisedEndPoint))
                    return HandshakeVerdict.Refuse(RefusalCode.InstanceConflict,
                        $"{remote.NodeId} is open on two copies of its directory, at {seen.Address} and at {remote.AdvertisedEndPoint}");
                if (remote.OpenCounter == seen.OpenCounter)
                {
                    seen.Raise(remote.LogEnd);
                    return HandshakeVerdict.Accept;
                }
            }

            return Adopt(remote, seen);
        }
    }

    /// <summary>Refuses a directory that does not continue the run that was seen.</summary>
    private static HandshakeVerdict Compare(ObservedRun seen, HandshakeHello remote)
    {
        if (remote.OpenCounter < seen.OpenCounter)
            return HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"{remote.NodeId} was seen in its run {seen.OpenCounter}, now it is in run {remote.OpenCounter}");

        // Compare the log end of the run that was seen, because the node may since have written more than it lost.
        DirectoryRun? same = remote.EarlierRuns.FirstOrDefault(run => run.OpenCounter == seen.OpenCounter);
        if (remote.OpenCounter > seen.OpenCounter && (same?.LogEnd ?? remote.LogEndAtStart) is var end && end < seen.LogEnd)
            return HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"the log of {remote.NodeId} was seen with its end at {seen.LogEnd:N0}, now it began with {end:N0}");
        return (remote.OpenCounter == seen.OpenCounter ? remote.Run : same?.Run ?? seen.Run) == seen.Run ? HandshakeVerdict.Accept
            : HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"run {seen.OpenCounter} of {remote.NodeId} was seen on another copy of its directory");
    }

    private HandshakeVerdict Adopt(HandshakeHello remote, ObservedRun? earlier)
    {
        if (earlier is not null)
            _runs.TryRemove(earlier.Run, out _);
        _runs[remote.Run] = _seen[remote.InstanceId] = new(new(remote.InstanceId, remote.OpenCounter, remote.Run, remote.LogEnd))
        {
            Address = remote.AdvertisedEndPoint,
            EarlierRuns = remote.EarlierRuns,
        };
        return HandshakeVerdict.Accept;
    }

    /// <summary>The latest known run of a data directory.</summary>
    private sealed class ObservedRun(DirectoryRun run)
    {
        private ulong _logEnd = run.LogEnd;       // only rises

        public ulong OpenCounter { get; } = run.OpenCounter;

        public ulong Run { get; } = run.Run;

        public EndPoint? Address { get; set; }

        public ulong LogEnd => Volatile.Read(ref _logEnd);

        public IReadOnlyList<DirectoryRun> EarlierRuns { get; init; } = [];

        public void Raise(ulong end) => Atomic.Raise(ref _logEnd, end);

        /// <summary>Whether the other directory got further in a run that both have had, or else has more than this one ever had.</summary>
        public bool IsCopyOf(HandshakeHello other)
        {
            int lead = EarlierRuns.Join(other.EarlierRuns, static own => own.Run, static its => its.Run,
                static (own, its) => its.LogEnd.CompareTo(own.LogEnd)).LastOrDefault();
            return other.Run != Run
                && (lead != 0 ? lead > 0 : other.LogEndAtStart > LogEnd && (other.OpenCounter >= OpenCounter || other.EarlierRuns.Count > 0));
        }
    }
}
