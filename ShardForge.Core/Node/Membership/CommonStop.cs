using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Keeps a stopping node until the hosts that stop with it no longer need it for a majority (R300).</summary>
/// <remarks>
/// <code>
/// all three copies get SIGTERM, and n3 has a job that takes three more seconds
/// n1, n2   Draining  Drained  . . . . . . . . . . send the archive   Done  . .  close
/// n3       Draining  . . . .  writes its row  Drained   sends the archive  Done  close
///
/// message  | phase 1 |
/// </code>
/// A node waits only for peers in an earlier phase, so no two nodes wait for each other. A peer that tells nothing, such as one without a
/// host, counts as running. The class is thread-safe.
/// </remarks>
internal sealed class CommonStop(NodeCore core) : IPeerRequestHandler
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(20);

    /// <summary>How much later than another a copy may get the signal, and still be waited for.</summary>
    private static readonly TimeSpan s_signalSpread = TimeSpan.FromSeconds(2);

    private readonly ConcurrentDictionary<string, (ulong Run, StopPhase Phase)> _told = new(StringComparer.Ordinal);
    private long _begun, _peerBegun;
    private bool _isLogged;

    /// <summary>Returns what a peer's present run has told.</summary>
    public StopPhase PhaseOf(string peer) => _told.TryGetValue(peer, out (ulong Run, StopPhase Phase) told)
        && core.Network.ConnectedHellos(peer).Any(hello => hello.Run == told.Run) ? told.Phase : StopPhase.Running;

    /// <summary>Tells the peers that this node's host has begun to stop.</summary>
    public void Begin()
    {
        if (Interlocked.CompareExchange(ref _begun, Stopwatch.GetTimestamp(), 0) == 0)
            Tell(StopPhase.Draining);
    }

    /// <summary>Tells the peers that this node has reached a phase, and waits for those that need it to get there too.</summary>
    public async ValueTask ReachAsync(StopPhase phase)
    {
        long begun = Volatile.Read(ref _begun);
        if (begun == 0)
            return;
        Tell(phase);
        while (Stopwatch.GetElapsedTime(begun) < core.Config.StopTimeout && FindAwaited(phase) is [_, ..] awaited)
        {
            if (!_isLogged)
                core.Logger.LogStaysForPeers(core.NodeId, string.Join(", ", awaited));
            _isLogged = true;
            await Task.Delay(s_look, CancellationToken.None).ConfigureAwait(false);
        }
    }

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer is not { Purpose: HandshakePurpose.Link } peer || request.Payload.Span is not [var phase, ..])
            return default;
        _told[peer.NodeId] = (peer.Run, (StopPhase)phase);
        if ((StopPhase)phase == StopPhase.Draining)
            Volatile.Write(ref _peerBegun, Stopwatch.GetTimestamp());
        return default;
    }

    private void Tell(StopPhase phase)
    {
        foreach (string peer in core.Network.ConnectedNodes)
            core.Network.TrySend(peer, PeerService.StopPhases, PeerBuffer.Copy([(byte)phase]), PeerPriority.Control);
    }

    private string[] FindAwaited(StopPhase phase)
    {
        if (!core.BroughtUp.IsCompletedSuccessfully || core.Fault is not null || core.Metadata is not { Rejection: null, State: var state })
            return [];
        Dictionary<string, StopPhase> peers = core.Network.ConnectedNodes
            .Union(core.Network.Clients.Connections.Select(static client => client.Remote.NodeId), StringComparer.Ordinal)
            .ToDictionary(static peer => peer, PhaseOf, StringComparer.Ordinal);
        bool isNeeded = state.Groups.Any(each => each.Group.IsOn(core.NodeId)
            && PlacementPlanner.HasMajority(state, each.Group.Replicas, core.IsReachable)
            && !PlacementPlanner.HasMajority(state, each.Group.Replicas, Runs));
        bool maySignalCome = Volatile.Read(ref _peerBegun) is not 0 and long at && Stopwatch.GetElapsedTime(at) < s_signalSpread;
        return !isNeeded ? []
            : [.. peers.Where(peer => peer.Value == StopPhase.Running ? maySignalCome : peer.Value < phase).Select(static peer => peer.Key)];

        bool Runs(string node) => peers.TryGetValue(node, out StopPhase its) && its == StopPhase.Running;
    }
}

/// <summary>How far a node's stop has come. The numbers are sent on the wire.</summary>
internal enum StopPhase : byte
{
    Running = 0,

    /// <summary>The host is stopping, and its services may still use the database.</summary>
    Draining = 1,

    /// <summary>The host's services have stopped. The node has yet to send the archive, and to give up its leases.</summary>
    Drained = 2,

    /// <summary>The node needs no majority any more.</summary>
    Done = 3,
}
