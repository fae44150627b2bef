using System.Diagnostics;
using ShardForge.Metadata.Formation;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>Whether this node may take part in its cluster with this data directory (R38). Once it may not, its replicas neither vote nor
/// serve, for the rest of the run.</summary>
/// <remarks>
/// Two sources speak against a node: the cluster's state (removed, known with another directory, or further than this directory is, which
/// is then an old copy), and peers that refuse its links.
/// <para>Threads: safe for concurrent use. Subscribers are called outside of the lock.</para></remarks>
internal sealed class OwnMembership(MetadataOptions options, KnownClusterState known)
{
    private readonly Lock _gate = new();
    private readonly PeerRefusals _refusals = new();            // under the lock
    private readonly ulong _logEndAtStart = options.LogEnd();
    private Action<ConfigurationException>? _rejected;
    private ulong _reportedLogEnd;

    /// <summary>The node may not take part. Comes once, also to a late subscriber.</summary>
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

    /// <summary>Why the node does not take part; null while it does.</summary>
    public ConfigurationException? Rejection { get; private set; }

    /// <summary>How far the node log reached when the node was opened.</summary>
    public ulong LogEndAtStart => _logEndAtStart;

    /// <summary>How far the log has come, as this run has told the metadata group; zero: nothing was told yet.</summary>
    public ulong ReportedLogEnd
    {
        get => Volatile.Read(ref _reportedLogEnd);
        set => Volatile.Write(ref _reportedLogEnd, value);
    }

    /// <summary>Rejects the node where the cluster's state says that it must not take part.</summary>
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

    /// <summary>A peer refused a link of this node.</summary>
    public void OnPeerRefused(PeerRefusal refusal)
    {
        if (refusal.Error.RefusedBy != RefusedBy.Peer)
            return;
        FormationRefusal reason = refusal.Error.Code switch
        {
            RefusalCode.StaleCopy => FormationRefusal.RestoredCopy,
            RefusalCode.InstanceConflict => FormationRefusal.OtherInstance,
            RefusalCode.NodeRemoved => FormationRefusal.NodeRemoved,
            _ => FormationRefusal.None,
        };
        // A peer may not have heard yet that this node replaces another, or came back; and a handshake may be overtaken by this run's own
        // report of its log. Such a refusal passes.
        bool mayPass = reason is FormationRefusal.OtherInstance or FormationRefusal.NodeRemoved
            || (reason == FormationRefusal.RestoredCopy && ReportedLogEnd > 0);
        if (mayPass && !IsRefusedForGood(refusal.NodeId))
            return;
        if (reason != FormationRefusal.None)
            Reject(FormationErrors.Refused(reason, options.NodeId, $"{refusal.NodeId} says: {refusal.Error.Text}"));
    }

    /// <summary>A peer let this node in.</summary>
    public void OnPeerConnected(string peer)
    {
        lock (_gate)
            _refusals.Remove(peer);
    }

    /// <summary>Takes the node out for the rest of the run. Only the first reason counts.</summary>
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

        // Conditions on the state also look at the rejection.
        known.WakeWaiters();
        rejected?.Invoke(rejection);
    }

    private bool IsRefusedForGood(string? refusedBy)
    {
        int otherCount = Math.Max(1, (known.Current?.Nodes.Count(static node => !node.IsRemoved) ?? 2) - 1);
        lock (_gate)
            return _refusals.Add(refusedBy ?? "", Stopwatch.GetTimestamp(), otherCount);
    }
}
