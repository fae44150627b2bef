using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>
/// Tells all members how long this node's log is, and stores what they tell, so that a node knows an old copy of a peer's directory also
/// after its own restart (R38). Client nodes are told too, and notice by that when the whole cluster goes back to copies.
/// </summary>
/// <remarks><code>
/// message | run 8 | log end 8 | the runs of peer-runs, only in the first one on a link |
/// </code></remarks>
internal sealed class LogEndExchange(NodeCore core, MembershipPolicy policy) : IPeerRequestHandler
{
    // A node that is started again and again without reaching its cluster must not forget the run that its peers know.
    private const int UnregisteredRunsMax = 4;

    private const int EarlierPeerRunsMax = 8;

    private static readonly TimeSpan s_interval = TimeSpan.FromMilliseconds(500), s_intervalAlone = TimeSpan.FromSeconds(2);

    // A refusal comes on any thread, and no later write may replace it.
    private readonly Lock _writing = new();
    private volatile DirectoryRun[] _stored = [];
    private DirectoryRun[] _own = [];
    private string? _refusal;
    private DurableLogEnd _told;
    private HashSet<PeerConnection> _toldClients = [];
    private HashSet<string> _toldPeers = [];

    /// <summary>The directory's last runs before this one, if the cluster's feature level allows them in a handshake.</summary>
    public IReadOnlyList<DirectoryRun> EarlierRuns { get; private set; } = [];

    /// <inheritdoc cref="MetadataOptions.EarlierRefusal"/>
    public ConfigurationException? EarlierRefusal { get; private set; }

    /// <summary>What an earlier run has given to <see cref="TryWriteNote"/>, or null.</summary>
    public string? Note { get; private set; }

    private RunFile OwnRuns => new(core.Location.Files, Path.Combine(core.Directory.Path, "own-runs"));

    private string PeerRunsPath => Path.Combine(core.Directory.Path, "peer-runs");

    private RunFile PeerRuns => new(core.Location.Files, PeerRunsPath);

    /// <summary>Records this run, and hands the peers' runs to the policy. Call it before the first handshake.</summary>
    /// <param name="state">The last state of the cluster that the directory has stored, if any.</param>
    public void Begin(ClusterState? state)
    {
        (_stored, _refusal) = PeerRuns.Read();
        Array.ForEach(_stored, policy.Recall);
        EarlierRefusal = _refusal is null ? null : new(nameof(ShardForgeConfig.DataDirectory),
            $"{_refusal} This refusal is from an earlier start, and holds until {PeerRunsPath} is deleted.");
        (_own, Note) = OwnRuns.Read();
        DirectoryRun current = new(core.Directory.Identity.InstanceId, (ulong)core.Directory.Identity.OpenCount, core.Directory.Run, 0);
        ulong lastKept = (state?.FindNode(core.NodeId)?.OpenCounter ?? 0) + UnregisteredRunsMax;
        DirectoryRun[] earlier =
        [
            .. _own.Where(run => run.InstanceId == current.InstanceId && run.OpenCounter <= lastKept)
                .Select(run => run.LogEnd > 0 ? run : run with { LogEnd = (ulong)core.Directory.Log.DurablePosition })
                .TakeLast(HandshakeHello.EarlierRunsMax),
        ];
        OwnRuns.TryWrite(_own = [.. earlier, current], Note);
        EarlierRuns = state?.FeatureLevel >= FeatureLevels.LogEnds ? earlier : [];
    }

    /// <summary>Leaves a text for the next runs. It blocks, and returns false if the disk is full or fails.</summary>
    public bool TryWriteNote(string note) => OwnRuns.TryWrite(_own, note);

    /// <inheritdoc cref="MetadataOptions.RememberRefusal"/>
    public void RememberRefusal(string message)
    {
        lock (_writing)
        {
            if (_refusal is null)
                PeerRuns.TryWrite(_stored, _refusal = message);
        }
    }

    /// <summary>Runs until the node stops.</summary>
    public async Task RunAsync()
    {
        if (core.Config.ListenEndPoint is null && !core.Metadata.State.HasSeveralNodes)
            return;
        RecurringTask exchange = new("log end exchange", Pause, ExchangeAsync);
        await core.Tasks.RepeatAsync(exchange, core.Stopping).ConfigureAwait(false);
        Store();

        TimeSpan Pause() => core.Metadata is { State.HasSeveralNodes: false, ClientNodes.Nodes.Count: 0 } ? s_intervalAlone : s_interval;

        Task ExchangeAsync()
        {
            Tell();
            Store();
            return Task.CompletedTask;
        }
    }

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer is not { Purpose: HandshakePurpose.Link } peer || request.Payload.Length < DurableLogEnd.Bytes)
            return default;
        DurableLogEnd end = DurableLogEnd.Read(request.Payload.Span);
        if (core.IsClient)
            policy.Recall(new(peer.InstanceId, peer.OpenCounter, peer.Run, (ulong)end.End));
        else
            policy.NoteLogEnd(end);
        MetadataReader rest = new(request.Payload.Span[DurableLogEnd.Bytes..]);
        if (!rest.IsAtEnd && ServingRules.FindFork(_stored, RunFile.Decode(ref rest)) is { } fork
            && core.Metadata.Current?.Nodes.FirstOrDefault(node => node.InstanceId == fork.InstanceId) is { } copied)
            core.Check.NoteFork(copied.NodeId, $"{peer.NodeId} knows another course of its run {fork.OpenCounter}");
        return default;
    }

    // Every message of Raft has the end, but two nodes that only follow send each other none.
    private void Tell()
    {
        bool hasGrown = _told != (_told = core.Raft.Options.DurableLogEnd);
        ClusterState state = core.Metadata.State;
        HashSet<string> peers = [];
        foreach (string peer in state.NodesExcept(core.NodeId).Select(static node => node.NodeId).Where(core.Network.IsConnected))
        {
            bool isNew = !_toldPeers.Contains(peer);
            if ((!hasGrown && !isNew)
                || core.Network.TrySend(peer, PeerService.LogEnds, Encode(_told, isNew ? _stored : null), PeerPriority.Request))
                peers.Add(peer);
        }

        _toldPeers = peers;

        // A client node believes what it is told, so it hears only of a run that the cluster has accepted.
        if (core.Metadata.Rejection is not null || state.FindNode(core.NodeId)?.OpenCounter != (ulong)core.Directory.Identity.OpenCount)
            return;
        HashSet<PeerConnection> clients = [.. core.Network.Clients.Connections];
        clients.RemoveWhere(client => (hasGrown || !_toldClients.Contains(client))
            && !client.TrySend(PeerService.LogEnds, Encode(_told), PeerPriority.Request));
        _toldClients = clients;
    }

    private static PeerBuffer Encode(DurableLogEnd end, DirectoryRun[]? runs = null)
    {
        Span<byte> message = stackalloc byte[DurableLogEnd.Bytes];
        end.Write(message);
        return runs is null ? PeerBuffer.Copy(message) : PeerBuffer.Copy([.. message, .. RunFile.Encode(runs).Written]);
    }

    private void Store()
    {
        DirectoryRun[] runs = [.. core.Metadata.State.NodesExcept(core.NodeId).SelectMany(RunsOf)];
        lock (_writing)
        {
            if (_refusal is null && !runs.SequenceEqual(_stored) && PeerRuns.TryWrite(runs))
                _stored = runs;
        }
    }

    private DirectoryRun[] RunsOf(NodeInfo node)
    {
        // A run that is not registered may be that of a copy which others refuse. Storing it would shut the real directory out.
        DirectoryRun[] stored = Array.FindAll(_stored, each => each.InstanceId == node.InstanceId);
        if (policy.FindRun(node.InstanceId) is not { } run || run.OpenCounter != node.OpenCounter)
            return stored;
        IEnumerable<DirectoryRun> earlier = stored is [.., var last] && last.Run == run.Run ? stored[..^1]
            : policy.FindEarlierRuns(node.InstanceId).Where(each => each.OpenCounter < run.OpenCounter).TakeLast(EarlierPeerRunsMax)
                .Select(each => each with { InstanceId = node.InstanceId });
        return [.. earlier, run];
    }
}
