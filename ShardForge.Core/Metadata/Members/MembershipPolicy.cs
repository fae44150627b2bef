using System.Collections.Concurrent;
using System.Net;
using ShardForge.Consensus.Entries;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>Decides which peers this node links with: members of its cluster whose data directory is the known one and no restored copy
/// (R38, R42).</summary>
/// <remarks>
/// Strangers may ask questions (formation, joining) if they name the same cluster; a lasting link is for members. Of every instance the
/// latest run and the end of its log are remembered, in memory; a run that begins with less is of a restored copy, and is told so. Nodes
/// tell the end with each message between their replicas: who counts an acknowledgement knows how far the log came that holds it. Group 0
/// remembers the counters for good, and the ends at each change of segment.
/// <para>The policy exists before the metadata service, since the network needs it first: <paramref name="current"/> is null until the node
/// is a member.</para>
/// <para>Not noticed: a restored copy of a whole machine that matches in all of this. Threads: safe for concurrent use; an end is noted
/// without a lock.</para></remarks>
/// <param name="nodeId">This node.</param>
/// <param name="clusterName">As configured.</param>
/// <param name="initialMembers">As configured; empty: the node is alone, or joins.</param>
/// <param name="current">The latest state that this node knows; null: it is no member yet.</param>
internal sealed class MembershipPolicy(string nodeId, string clusterName, IReadOnlyCollection<string> initialMembers,
    Func<ClusterState?> current) : IHandshakePolicy
{
    private readonly Func<ClusterState?> _current = current;
    private readonly Lock _gate = new();
    private readonly Dictionary<Guid, Seen> _seen = [];
    private readonly ConcurrentDictionary<ulong, Seen> _runs = new();       // the same, by run

    public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction)
    {
        ClusterState? state = _current();
        if (!string.Equals(remote.ClusterName, clusterName, StringComparison.Ordinal))
            return HandshakeVerdict.Refuse(RefusalCode.WrongCluster,
                $"node {nodeId} is of cluster '{clusterName}', not of '{remote.ClusterName}'");
        if (state is not null && remote.ClusterId != Guid.Empty && remote.ClusterId != state.ClusterId)
            return HandshakeVerdict.Refuse(RefusalCode.WrongCluster,
                $"node {nodeId} is of the cluster with the id {state.ClusterId}, not of {remote.ClusterId}");
        if (remote.Purpose != HandshakePurpose.Link)
            return HandshakeVerdict.Accept;
        if (state is null)
        {
            // Not a member yet: whoever is one already may dial ahead, if this node was told of it.
            return initialMembers.Count == 0 || initialMembers.Contains(remote.NodeId)
                ? HandshakeVerdict.Accept
                : HandshakeVerdict.Refuse(RefusalCode.UnknownNode, $"{remote.NodeId} is no initial member as node {nodeId} is configured");
        }

        HandshakeVerdict verdict = CheckMember(state, remote);
        return verdict.IsAccepted ? Remember(remote) : verdict;
    }

    /// <summary>A run says how far its log is durable. Of one that no link was opened for, or that a later one has followed, nothing is
    /// noted.</summary>
    public void NoteLogEnd(LogReach reach)
    {
        if (_runs.TryGetValue(reach.Run, out Seen? seen))
            seen.Raise((ulong)reach.End);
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
        // Also within a run: a genuine node whose hello was overtaken by its own report is let in at its next attempt.
        NodeInfo node when node.LogEnd > (remote.OpenCounter > node.OpenCounter ? remote.LogEndAtStart : remote.LogEnd) =>
            HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                $"the log of {remote.NodeId} is known to reach {node.LogEnd:N0}, now it ends at {remote.LogEnd:N0}, and began this run "
                + $"with {remote.LogEndAtStart:N0}"),
        _ when remote.FeatureLevel < (uint)state.FeatureLevel =>
            HandshakeVerdict.Refuse(RefusalCode.FeatureLevel,
                $"the cluster has feature level {state.FeatureLevel}, {remote.NodeId} knows {remote.FeatureLevel}"),
        _ => HandshakeVerdict.Accept,
    };

    private HandshakeVerdict Remember(HandshakeHello remote)
    {
        lock (_gate)
        {
            if (_seen.TryGetValue(remote.InstanceId, out Seen? seen))
            {
                if (remote.OpenCounter < seen.OpenCounter)
                    return HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                        $"{remote.NodeId} was seen in its run {seen.OpenCounter}, now it is in run {remote.OpenCounter}");
                // Not how far it is now: it may have written more than it lacks.
                if (remote.OpenCounter > seen.OpenCounter && remote.LogEndAtStart < seen.LogEnd)
                    return HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                        $"the log of {remote.NodeId} was seen with its end at {seen.LogEnd:N0}, now it began with "
                        + $"{remote.LogEndAtStart:N0}");
                if (remote.OpenCounter == seen.OpenCounter && remote.Run != seen.Run)
                    return HandshakeVerdict.Refuse(RefusalCode.StaleCopy,
                        $"run {remote.OpenCounter} of {remote.NodeId} was seen on another copy of its directory");
                if (remote.OpenCounter == seen.OpenCounter && !Equals(remote.AdvertisedEndPoint, seen.Address))
                    return HandshakeVerdict.Refuse(RefusalCode.InstanceConflict,
                        $"{remote.NodeId} is open on two copies of its directory, at {seen.Address} and at {remote.AdvertisedEndPoint}");
                if (remote.OpenCounter == seen.OpenCounter)
                {
                    seen.Raise(remote.LogEnd);
                    return HandshakeVerdict.Accept;
                }

                _runs.TryRemove(seen.Run, out _);
            }

            _runs[remote.Run] = _seen[remote.InstanceId] = new Seen(remote);
            return HandshakeVerdict.Accept;
        }
    }

    /// <summary>The latest run of an instance.</summary>
    private sealed class Seen(HandshakeHello hello)
    {
        private ulong _logEnd = hello.LogEnd;       // only rises

        public ulong OpenCounter { get; } = hello.OpenCounter;

        public ulong Run { get; } = hello.Run;

        public EndPoint? Address { get; } = hello.AdvertisedEndPoint;

        public ulong LogEnd => Volatile.Read(ref _logEnd);

        public void Raise(ulong end)
        {
            ulong before = LogEnd;
            while (end > before)
            {
                ulong found = Interlocked.CompareExchange(ref _logEnd, end, before);
                if (found == before)
                    return;
                before = found;
            }
        }
    }
}
