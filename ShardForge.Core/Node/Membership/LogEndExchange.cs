using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>
/// Tells all members how long this node's log is, and stores what they tell, so that a node knows an old copy of a peer's directory also
/// after its own restart (R38).
/// </summary>
/// <remarks><code>
/// peer-runs | count | instance id 16 | open counter | run | log end | ...        a <see cref="MetadataFile"/>
/// </code>
/// The file is overwritten without an fsync. If a power failure tears it, the ends that the metadata group has stored remain.
/// </remarks>
internal sealed class LogEndExchange(NodeCore core, MembershipPolicy policy) : IPeerRequestHandler
{
    private const ulong Magic = 0x534E555252504653;     // "SFPRRUNS"
    private static readonly TimeSpan s_interval = TimeSpan.FromMilliseconds(500);
    private PeerRun[] _stored = [];
    private DurableLogEnd _told;

    private string FilePath => Path.Combine(core.Directory.Path, "peer-runs");

    /// <summary>Hands the stored runs to the policy. Call it before the first handshake.</summary>
    public void Load()
    {
        try
        {
            if (MetadataFile.TryLoad(core.Location.Files, FilePath, Magic) is not { } content)
                return;
            MetadataReader reader = new(content);
            PeerRun[] runs = new PeerRun[reader.Count()];
            for (int i = 0; i < runs.Length; i++)
                runs[i] = new(reader.Guid(), reader.Number(), reader.Number(), reader.Number());
            Array.ForEach(_stored = runs, policy.Recall);
        }
        catch (Exception error) when (error is IOException or InvalidDataException or ShardForgeException)
        {
            // The next round replaces the file.
        }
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
            if (node.SupportedFeatureLevel >= FeatureLevels.LogEnds && core.Network.IsConnected(node.NodeId))
                core.Network.TrySend(node.NodeId, PeerService.LogEnds, PeerBuffer.Copy(message), PeerPriority.Request);
        }
    }

    private void Store()
    {
        // A run that is not registered may be that of a copy which others refuse. Storing it would shut the real directory out.
        PeerRun[] runs =
        [
            .. core.Metadata.State.NodesExcept(core.NodeId).Select(node =>
                policy.FindRun(node.InstanceId) is { } run && run.OpenCounter == node.OpenCounter ? run
                    : Array.Find(_stored, each => each.InstanceId == node.InstanceId)).OfType<PeerRun>(),
        ];
        if (runs.SequenceEqual(_stored))
            return;
        MetadataWriter content = new MetadataWriter().Number(runs.Length);
        foreach (PeerRun run in runs)
            content.Guid(run.InstanceId).Number(run.OpenCounter).Number(run.Run).Number(run.LogEnd);
        try
        {
            MetadataFile.Overwrite(core.Location.Files, FilePath, Magic, content.Written);
            _stored = runs;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // A full or failing disk is a health problem of its own, and the next round tries again.
        }
    }
}
