using System.Diagnostics.CodeAnalysis;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>
/// Keeps this node's record in the metadata group current: its address, data directory, log end (R38) and supported feature level (R42).
/// </summary>
/// <remarks>The class is thread-safe.</remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class NodeRegistration(
    MetadataOptions options, KnownClusterState known, MetadataClient client, NodeAddresses addresses, LocalMembership membership,
    CancellationToken stop)
{
    private const int PeerLooksMax = 200, NodesToSpaceReports = 8;
    private static readonly TimeSpan s_peerLook = TimeSpan.FromMilliseconds(10);
    private readonly SemaphoreSlim _segmentBegan = new(0);
    private readonly CancellationTokenSource _takingPart = CancellationTokenSource.CreateLinkedTokenSource(stop);

    /// <summary>The highest feature level that all nodes support, according to their registrations and handshakes.</summary>
    public int KnownFeatureLevel
    {
        get
        {
            int level = options.SupportedFeatureLevel;
            foreach (NodeInfo node in known.State.NodesExcept(options.NodeId))
                level = Math.Min(level, node.SupportedFeatureLevel);

            // A client node has no registration. It supports the level with which it was admitted, which is the cluster's.
            int agreed = known.State.FeatureLevel;
            return level > agreed && options.Link?.HasClientBelow(level) == true ? agreed : level;
        }
    }

    /// <summary>The wait before a node reports a new segment, so that all nodes together report less than one a second.</summary>
    /// <remarks>
    /// Each report is a new cluster state, which every node reads whole. Nodes with equal loads begin their segments together, so their
    /// pauses differ. The peers hear of the log's end twice a second in any case (R38).
    /// </remarks>
    public static TimeSpan PauseBeforeReport(ClusterState state, string nodeId)
    {
        NodeInfo[] others = [.. state.NodesExcept(nodeId)];
        return others.Length + 1 < NodesToSpaceReports ? TimeSpan.Zero
            : TimeSpan.FromSeconds(others.Length + (2 * others.Count(other => string.CompareOrdinal(other.NodeId, nodeId) < 0)));
    }

    /// <summary>Schedules a report of the log's end, after the node log has rolled to a new segment. Does not block.</summary>
    public void OnSegmentBegan() => _segmentBegan.Release();

    /// <summary>Builds this node's current registration.</summary>
    public RegisterNodeCommand Describe()
    {
        // Keep a previously registered address rather than replace it with a wildcard.
        string? earlier = WildcardAddress.Is(addresses.Own) ? known.Current?.FindNode(options.NodeId)?.Address : null;
        string address = string.IsNullOrEmpty(earlier) ? addresses.OwnText : earlier;
        return new(options.NodeId, address, options.InstanceId, options.OpenCounter, options.SupportedFeatureLevel);
    }

    /// <summary>
    /// The background loop. It registers this run first, because log ends are stored only for a registered run, and then reports changes.
    /// </summary>
    public async Task RunAsync()
    {
        membership.Rejected += rejection => _ = _takingPart.CancelAsync();
        await RegisterRunAsync().ConfigureAwait(false);
        await Task.WhenAll(
            options.Tasks.RunToEndAsync("address registration", TellOthersAsync, stop),
            options.Tasks.RunToEndAsync("log end reports", ReportLogEndsAsync, stop)).ConfigureAwait(false);
    }

    /// <summary>Raises the cluster's feature level, after which older builds are refused. Retries until the token is cancelled.</summary>
    /// <returns>False if a node does not support the level.</returns>
    public async ValueTask<bool> RaiseFeatureLevelAsync(int level, CancellationToken cancellationToken)
    {
        if (known.State.FindNode(options.NodeId)?.SupportedFeatureLevel < level)
            await client.ProposeAsync(Describe(), cancellationToken).ConfigureAwait(false);
        if (await client.ProposeAsync(new RaiseFeatureLevelCommand(level), cancellationToken).ConfigureAwait(false) != MetadataOutcome.Ok)
            return false;
        await known.WaitForAsync(state => state.FeatureLevel >= level, cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <summary>Waits, for a limited time, until each peer has accepted or refused this node's link, or is known to be down.</summary>
    public async Task WaitForPeersAsync(CancellationToken cancellationToken)
    {
        for (int looks = 0; looks < PeerLooksMax && known.State.NodesExcept(options.NodeId).Any(options.IsBeingDialled); looks++)
            await Task.Delay(s_peerLook, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Registers this run, unless the state already names it, as the formation record does for the first run.</summary>
    private async Task RegisterRunAsync()
    {
        RegisterNodeCommand own = Describe();
        if (known.State.FindNode(options.NodeId) is { IsRemoved: false } registered
            && string.Equals(registered.Address, own.Address, StringComparison.Ordinal)
            && registered.InstanceId == own.InstanceId
            && registered.OpenCounter == own.OpenCounter
            && registered.SupportedFeatureLevel == own.SupportedFeatureLevel)
        {
            return;
        }

        // A copy that registers its run shuts the original out, so every peer that runs first gets its chance to refuse this one.
        await WaitForPeersAsync(stop).ConfigureAwait(false);

        // Report the log end before the open counter rises, while a log that is too short can still be recognized as a restored copy.
        if (known.State.FindNode(options.NodeId) is { IsRemoved: false, LogEnd: > 0 } earlier && earlier.InstanceId == options.InstanceId
            && !await TryProposeAsync(LogEnd(membership.LogEndAtStart)).ConfigureAwait(false))
        {
            return;
        }

        await TryProposeAsync(own).ConfigureAwait(false);
    }

    /// <summary>Registers the address at which the others reach this node, once there are others.</summary>
    private async Task TellOthersAsync()
    {
        await known.WaitForAsync(state => state.NodesExcept(options.NodeId).Any(), stop).ConfigureAwait(false);
        if (await addresses.FindOwnAmongOthersAsync().ConfigureAwait(false) is { } found)
            await TryProposeAsync(Describe() with { Address = EndPointText.Format(found) }).ConfigureAwait(false);
    }

    private async Task ReportLogEndsAsync()
    {
        while (true)
        {
            await _segmentBegan.WaitAsync(stop).ConfigureAwait(false);
            await Task.Delay(PauseBeforeReport(known.State, options.NodeId), stop).ConfigureAwait(false);
            while (_segmentBegan.CurrentCount > 0)
                await _segmentBegan.WaitAsync(stop).ConfigureAwait(false);
            ulong end = options.LogEnd();
            if (end <= membership.ReportedLogEnd)
                continue;

            // A report that overtook one of this node's own handshakes would make the peer take the node for an old copy.
            if (options.WaitForHandshakes is { } waitForHandshakes)
                await waitForHandshakes(stop).ConfigureAwait(false);

            // Set this before proposing, because the new state may arrive and be checked against it before the response does.
            membership.ReportedLogEnd = end;
            if (!await TryProposeAsync(LogEnd(end)).ConfigureAwait(false))
                return;
        }
    }

    private LogEndCommand LogEnd(ulong end) => new(options.NodeId, options.InstanceId, options.OpenCounter, end);

    /// <returns>False if the metadata group or a peer refused this node, which then takes no further part.</returns>
    private async ValueTask<bool> TryProposeAsync(MetadataCommand command)
    {
        MetadataOutcome outcome;
        try
        {
            _takingPart.Token.ThrowIfCancellationRequested();
            outcome = await client.ProposeAsync(command, _takingPart.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            return false;
        }

        if (outcome == MetadataOutcome.Ok)
            return true;
        MetadataLog.RegistrationRefused(options.Logger, options.NodeId, outcome);
        membership.Reject(FormationErrors.RefusalOf(outcome), "refused by the metadata group");
        return false;
    }
}
