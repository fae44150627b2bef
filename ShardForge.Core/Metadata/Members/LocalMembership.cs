using System.Diagnostics;
using ShardForge.Metadata.Formation;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>
/// Decides whether this node may take part in its cluster with this data directory (R38). Once it is rejected, its replicas neither vote
/// nor serve for the rest of the run.
/// </summary>
/// <remarks>
/// The node is rejected if the cluster state shows it as removed, registered with another directory, or ahead of this directory, which is
/// then an old copy. The node is also rejected if peers refuse its links for those reasons.
/// <para>The class is thread-safe. Subscribers are called outside the lock.</para>
/// </remarks>
internal sealed class LocalMembership(MetadataOptions options, KnownClusterState known)
{
    private readonly Lock _gate = new();
    private readonly PeerRefusals _refusals = new();            // under the lock
    private readonly ulong _logEndAtStart = options.LogEnd();
    private Action<ConfigurationException>? _rejected;
    private ulong _reportedLogEnd;

    /// <summary>Raised once when the node is rejected. A subscriber that is added later is called at once.</summary>
    public event Action<ConfigurationException> Rejected
    {
        add
        {
            ConfigurationException? rejection;
            lock (_gate)
            {
                _rejected += value;
                rejection = Rejection;
            }

            if (rejection is not null)
                value(rejection);
        }
        remove
        {
            lock (_gate)
                _rejected -= value;
        }
    }

    /// <summary>The reason why the node was rejected, or null.</summary>
    public ConfigurationException? Rejection { get; private set; }

    /// <summary>The end of the node log when the node was opened.</summary>
    public ulong LogEndAtStart => _logEndAtStart;

    /// <summary>The last log end that this run has reported to the metadata group, or 0.</summary>
    public ulong ReportedLogEnd
    {
        get => Volatile.Read(ref _reportedLogEnd);
        set => Volatile.Write(ref _reportedLogEnd, value);
    }

    /// <summary>Rejects the node if the cluster state shows that it must not take part.</summary>
    public void Check(ClusterState state)
    {
        FormationRefusal? refusal = state.FindNode(options.NodeId) switch
        {
            { IsRemoved: true } => FormationRefusal.NodeRemoved,
            NodeInfo node when node.InstanceId != Guid.Empty && node.InstanceId != options.InstanceId => FormationRefusal.OtherInstance,
            NodeInfo node when node.OpenCounter > options.OpenCounter => FormationRefusal.RestoredCopy,
            NodeInfo node when node.LogEnd > Math.Max(_logEndAtStart, ReportedLogEnd) => FormationRefusal.RestoredCopy,
            _ => null,
        };
        if (refusal is { } reason)
            Reject(FormationErrors.Refused(reason, options.NodeId, $"as of version {state.Version} of the cluster's state"));
    }

    /// <summary>Handles a peer's refusal of a link from this node.</summary>
    public void OnPeerRefused(PeerRefusal refusal)
    {
        // Peers refuse a replacement until it is admitted, however long that takes. Only the answer to its join request counts.
        if (refusal.Error.RefusedBy != RefusedBy.Peer || known.Current is null)
            return;
        FormationRefusal reason = refusal.Error.Code switch
        {
            RefusalCode.StaleCopy => FormationRefusal.RestoredCopy,
            RefusalCode.InstanceConflict => FormationRefusal.OtherInstance,
            RefusalCode.NodeRemoved => FormationRefusal.NodeRemoved,
            _ => FormationRefusal.None,
        };
        // These refusals may be transient: the peer may not know yet that this node is a replacement or has returned, or this run's own log
        // report may have overtaken the handshake.
        bool mayPass = reason is FormationRefusal.OtherInstance or FormationRefusal.NodeRemoved
            || (reason == FormationRefusal.RestoredCopy && ReportedLogEnd > 0);
        if (mayPass && !IsRefusedForGood(refusal.NodeId))
            return;
        if (reason != FormationRefusal.None)
            Reject(FormationErrors.Refused(reason, options.NodeId, $"{refusal.NodeId} says: {refusal.Error.Text}"));
    }

    /// <summary>Forgets a peer's earlier refusals, now that it has accepted this node.</summary>
    public void OnPeerConnected(string peer)
    {
        lock (_gate)
            _refusals.Remove(peer);
    }

    /// <summary>Rejects the node for the rest of the run. Only the first reason is kept.</summary>
    public void Reject(ConfigurationException rejection)
    {
        Action<ConfigurationException>? rejected;
        lock (_gate)
        {
            if (Rejection is not null)
                return;
            Rejection = rejection;
            rejected = _rejected;
        }

        // Waiters on the state also check for a rejection.
        known.WakeWaiters();
        rejected?.Invoke(rejection);
    }

    private bool IsRefusedForGood(string? refusedBy)
    {
        // A client node that has missed a replacement refuses the new directory until it reaches another node.
        if (refusedBy is not null && known.State.FindNode(refusedBy) is null)
            return false;
        int otherCount = Math.Max(1, known.State.NodesExcept(options.NodeId).Count());
        lock (_gate)
            return _refusals.Add(refusedBy ?? "", Stopwatch.GetTimestamp(), otherCount);
    }
}
