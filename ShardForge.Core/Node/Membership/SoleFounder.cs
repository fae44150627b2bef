using System.Collections.Concurrent;
using System.Net;
using System.Text;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Keeps a node that founded its cluster alone, and has returned with an empty disk, from serving a second one (R139).</summary>
/// <remarks>
/// Its settings name no other node. But the nodes that joined it keep dialling its address and asking for its id, so the class watches
/// the handshakes, which are authenticated by the time they reach a policy.
/// </remarks>
internal sealed class SoleFounder(NodeCore core, IHandshakePolicy policy) : IHandshakePolicy
{
    private const ulong StopMagic = 0x444E4F4345534653;         // "SFSECOND"; the content is the reason, in UTF-8

    /// <summary>The time that a former peer gets to connect, on top of its pause between two attempts.</summary>
    private static readonly TimeSpan s_connectTime = TimeSpan.FromMilliseconds(250);

    private readonly ConcurrentDictionary<string, HandshakeHello> _callers = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource<IReadOnlyList<EndPoint>> _found = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _isStopped;

    /// <summary>Whether the node has to listen for former peers before it forms a cluster.</summary>
    public required bool Waits { get; init; }

    /// <inheritdoc cref="MetadataOptions.FormerPeers"/>
    public Task<IReadOnlyList<EndPoint>>? FormerPeers => Waits ? _found.Task : null;

    // With the cluster's id in its name, a file that is left over cannot stop a later cluster in the same directory.
    private string StopFile => Path.Combine(core.Location.Path, $"second-cluster-{core.Metadata.Record.ClusterId}");

    /// <summary>Whether the settings make an empty node form a cluster alone, at an address that other nodes may remember.</summary>
    public static bool Is(ShardForgeConfig config) =>
        config is { ListenEndPoint.Port: not 0, Members.Count: <= 1, Join.Count: 0, Role: { IsClient: false, List.Count: <= 1 } };

    public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction)
    {
        if (direction == LinkDirection.Incoming && remote is { Purpose: HandshakePurpose.Link, Role: PeerRole.Peer }
            && remote.ClusterId != Guid.Empty && remote.ClusterName == core.Config.ClusterName)
        {
            // A cluster that was formed without a listener, as by a recovery, is not the accident of a returning founder.
            if (Waits && !_found.Task.IsCompleted)
                _callers.TryAdd(remote.NodeId, remote);
            else if (core.Metadata is { Current: { } own, Record.Nodes: [{ Address: not "" }] } && own.ClusterId != remote.ClusterId
                && IsOutnumbered(own, remote))
                Stop(own, remote);
        }

        return policy.Check(remote, direction);
    }

    /// <summary>Keeps a second cluster from taking writes again after each restart. Without a listener, its data can be read.</summary>
    /// <exception cref="ConfigurationException">An earlier run was stopped as a second cluster.</exception>
    public void ThrowIfStopped()
    {
        if (core.Location.IsFormed && core.Config.ListenEndPoint is not null
            && MetadataFile.TryLoad(core.Location.Files, StopFile, StopMagic) is { } reason)
        {
            core.Metadata.Membership.Note(ServingFinding.OtherCluster, SecondCluster(Encoding.UTF8.GetString(reason)));
            core.ThrowIfRejected();
        }
    }

    /// <summary>Listens for one redial period. If nobody has called, the node has formed its cluster when the task completes.</summary>
    public async Task ListenAsync(CancellationToken cancellationToken)
    {
        if (!Waits)
            return;
        PeerNetwork network = core.Network;
        network.PeerRefused += CompleteAddress;
        await Task.Delay(network.Options.ReconnectDelayMax + s_connectTime, cancellationToken).ConfigureAwait(false);

        // The first handshake of a new process can be slow.
        await network.WaitForHandshakesAsync(cancellationToken).ConfigureAwait(false);
        network.PeerRefused -= CompleteAddress;
        EndPoint[] peers = [.. _callers.Values.Select(static hello => hello.AdvertisedEndPoint).OfType<EndPoint>()];
        _found.SetResult(peers);
        if (peers.Length == 0)
            await core.Metadata.Formed.WaitAsync(cancellationToken).ConfigureAwait(false);
    }

    // A former peer refuses the new directory. If it advertises a wildcard, only that refusal tells where it has called from.
    private void CompleteAddress(PeerRefusal refusal)
    {
        if (refusal.NodeId is { } id && _callers.TryGetValue(id, out HandshakeHello? hello))
            _callers[id] = WildcardAddress.Replace(hello, refusal.Remote, isDialled: false);
    }

    // One stray node does not stop the founder of a cluster that has grown.
    private bool IsOutnumbered(ClusterState own, HandshakeHello remote)
    {
        _callers[remote.NodeId] = remote;
        return _callers.Values.Count(caller => caller.ClusterId == remote.ClusterId) >= own.Nodes.Count(static node => !node.IsRemoved);
    }

    private void Stop(ClusterState own, HandshakeHello remote)
    {
        if (Interlocked.Exchange(ref _isStopped, 1) != 0)
            return;
        string reason = $"Node {core.NodeId} has formed a second cluster, {own.ClusterId}: node {remote.NodeId} knows it as a member of "
            + $"cluster {remote.ClusterId}.";
        try
        {
            MetadataFile.Save(core.Location.Files, StopFile, StopMagic, Encoding.UTF8.GetBytes(reason));
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            reason += $" That could not be stored: {error.Message}";
        }

        core.Metadata.Reject(ServingFinding.OtherCluster, SecondCluster(reason));
    }

    private ConfigurationException SecondCluster(string reason) => new(nameof(ShardForgeConfig.DataDirectory),
        $"{reason} It has stopped serving, and nothing was erased. To return to that cluster, move this node's data directory away and "
        + $"restart it. To keep the new cluster, stop the nodes of the old one, delete {StopFile}, and restart this node.");
}
