using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>
/// Tells all members how long this node's log is, and stores what they tell, so that a node knows an old copy of a peer's directory also
/// after its own restart (R38).
/// </summary>
internal sealed class LogEndExchange(NodeCore core, MembershipPolicy policy) : IPeerRequestHandler
{
    // A node that is started again and again without reaching its cluster must not forget the run that its peers know.
    private const int UnregisteredRunsMax = 4;

    private static readonly TimeSpan s_interval = TimeSpan.FromMilliseconds(500);
    private DirectoryRun[] _stored = [];
    private DurableLogEnd _told;

    /// <summary>The directory's last runs before this one, if the cluster's feature level allows them in a handshake.</summary>
    public IReadOnlyList<DirectoryRun> EarlierRuns { get; private set; } = [];

    private RunFile PeerRuns => new(core.Location.Files, Path.Combine(core.Directory.Path, "peer-runs"));

    /// <summary>Records this run, and hands the peers' runs to the policy. Call it before the first handshake.</summary>
    /// <param name="state">The last state of the cluster that the directory has stored, if any.</param>
    public void Begin(ClusterState? state)
    {
        Array.ForEach(_stored = PeerRuns.Read(), policy.Recall);
        RunFile own = new(core.Location.Files, Path.Combine(core.Directory.Path, "own-runs"));
        DirectoryRun current = new(core.Directory.Identity.InstanceId, (ulong)core.Directory.Identity.OpenCount, core.Directory.Run, 0);
        ulong lastKept = (state?.FindNode(core.NodeId)?.OpenCounter ?? 0) + UnregisteredRunsMax;
        DirectoryRun[] earlier =
        [
            .. own.Read().Where(run => run.InstanceId == current.InstanceId && run.OpenCounter <= lastKept)
                .Select(run => run.LogEnd > 0 ? run : run with { LogEnd = (ulong)core.Directory.Log.DurablePosition })
                .TakeLast(HandshakeHello.EarlierRunsMax),
        ];
        own.TryWrite([.. earlier, current]);
        EarlierRuns = state?.FeatureLevel >= FeatureLevels.LogEnds ? earlier : [];
    }

    /// <summary>Runs until the node stops.</summary>
    public async Task RunAsync()
    {
        try
        {
            await core.Metadata.WaitForAsync(static state => state.HasSeveralNodes, core.Stopping).ConfigureAwait(false);
            while (true)
            {
                await LoopTime.NextRoundAsync(s_interval, core.Stopping).ConfigureAwait(false);
                Tell();
                Store();
            }
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ConfigurationException)
        {
            Store();
        }
    }

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose == HandshakePurpose.Link && request.Payload.Length >= DurableLogEnd.Bytes)
            policy.NoteLogEnd(DurableLogEnd.Read(request.Payload.Span));
        return default;
    }

    // Every message of Raft has the end, but two nodes that only follow send each other none.
    private void Tell()
    {
        if (_told == (_told = core.Raft.Options.DurableLogEnd))
            return;
        Span<byte> message = stackalloc byte[DurableLogEnd.Bytes];
        _told.Write(message);
        foreach (NodeInfo node in core.Metadata.State.NodesExcept(core.NodeId))
        {
            if (core.Network.IsConnected(node.NodeId))
                core.Network.TrySend(node.NodeId, PeerService.LogEnds, PeerBuffer.Copy(message), PeerPriority.Request);
        }
    }

    private void Store()
    {
        // A run that is not registered may be that of a copy which others refuse. Storing it would shut the real directory out.
        DirectoryRun[] runs =
        [
            .. core.Metadata.State.NodesExcept(core.NodeId).Select(node =>
                policy.FindRun(node.InstanceId) is { } run && run.OpenCounter == node.OpenCounter ? run
                    : Array.Find(_stored, each => each.InstanceId == node.InstanceId)).OfType<DirectoryRun>(),
        ];
        if (!runs.SequenceEqual(_stored) && PeerRuns.TryWrite(runs))
            _stored = runs;
    }
}
