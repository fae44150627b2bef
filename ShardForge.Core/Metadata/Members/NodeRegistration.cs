using System.Diagnostics.CodeAnalysis;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>What this node has the metadata group know of itself: its address, data directory, how far its log has come (R38), and its
/// feature level (R42).</summary>
/// <remarks>
/// A node that is alone tells the first feature level, not its own, until something needs a higher one. The first release raises the
/// cluster's level by itself to what all nodes have told: opened on this directory after a downgrade, it would raise the level that this
/// build told, and then find itself too old for it.
/// <para>Threads: safe for concurrent use.</para></remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class NodeRegistration(
    MetadataOptions options, KnownClusterState known, MetadataClient client, NodeAddresses addresses, OwnMembership membership,
    CancellationToken stop)
{
    private readonly SemaphoreSlim _segmentBegan = new(0);
    private volatile bool _tellsFeatureLevel;

    /// <summary>The highest feature level that the builds of all nodes know, by what the others told.</summary>
    public int KnownFeatureLevel
    {
        get
        {
            int level = options.SupportedFeatureLevel;
            foreach (NodeInfo node in known.State.NodesBut(options.NodeId))
                level = Math.Min(level, node.SupportedFeatureLevel);
            return level;
        }
    }

    private int ToldFeatureLevel =>
        _tellsFeatureLevel || known.Current is not { } state || state.FeatureLevel > FeatureLevels.First
            || state.NodesBut(options.NodeId).Any()
            ? options.SupportedFeatureLevel
            : FeatureLevels.First;

    /// <summary>The node log went on into another segment: the metadata group is told how far it reached. Returns at once.</summary>
    public void OnSegmentBegan() => _segmentBegan.Release();

    /// <summary>What the node says of itself now.</summary>
    public RegisterNodeCommand Describe()
    {
        // An address that was known is better than none.
        string? earlier = WildcardAddress.Is(addresses.Own) ? known.Current?.FindNode(options.NodeId)?.Address : null;
        string address = string.IsNullOrEmpty(earlier) ? addresses.OwnText : earlier;
        return new(options.NodeId, address, options.InstanceId, options.OpenCounter, ToldFeatureLevel);
    }

    /// <summary>A loop: registers this run first, and then what it does to the log. For a run that is not registered no log end is
    /// noted.</summary>
    public async Task RunAsync()
    {
        await RegisterRunAsync().ConfigureAwait(false);
        await Task.WhenAll(TellOthersAsync(), ReportLogEndsAsync()).ConfigureAwait(false);
    }

    /// <summary>Raises the cluster's feature level, and with it refuses builds that do not know it. Asks again until the token
    /// ends.</summary>
    /// <returns>False: a node does not know it.</returns>
    public async ValueTask<bool> RaiseFeatureLevelAsync(int level, CancellationToken cancellationToken)
    {
        _tellsFeatureLevel = true;
        if (known.State.FindNode(options.NodeId)?.SupportedFeatureLevel < level)
            await client.ProposeAsync(Describe(), cancellationToken).ConfigureAwait(false);
        if (await client.ProposeAsync(new RaiseFeatureLevelCommand(level), cancellationToken).ConfigureAwait(false) != MetadataOutcome.Ok)
            return false;
        await known.WaitForAsync(state => state.FeatureLevel >= level, cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <summary>In the cluster's first run the formation record names this run already.</summary>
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

        // Before the open counter rises: with an earlier counter, a log that ends too early is known to be a copy.
        if (known.State.FindNode(options.NodeId) is { IsRemoved: false, LogEnd: > 0 } earlier && earlier.InstanceId == options.InstanceId
            && !await TryProposeAsync(LogEnd(membership.LogEndAtStart)).ConfigureAwait(false))
        {
            return;
        }

        await TryProposeAsync(own).ConfigureAwait(false);
    }

    /// <summary>Once there are other nodes, tells them the feature level and the address. One after the other: each registration has both,
    /// and the older of two at once could take the address back.</summary>
    private async Task TellOthersAsync()
    {
        await known.WaitForAsync(state => state.NodesBut(options.NodeId).Any(), stop).ConfigureAwait(false);
        if (known.State.FindNode(options.NodeId)?.SupportedFeatureLevel < options.SupportedFeatureLevel)
            await TryProposeAsync(Describe()).ConfigureAwait(false);
        if (await addresses.FindOwnAmongOthersAsync().ConfigureAwait(false) is { } found)
            await TryProposeAsync(Describe() with { Address = EndPointText.Format(found) }).ConfigureAwait(false);
    }

    private async Task ReportLogEndsAsync()
    {
        while (true)
        {
            await _segmentBegan.WaitAsync(stop).ConfigureAwait(false);
            ulong end = options.LogEnd();
            if (end <= membership.ReportedLogEnd)
                continue;
            // Set before it is told: the state may come back, and be checked against it, before the answer does.
            membership.ReportedLogEnd = end;
            if (!await TryProposeAsync(LogEnd(end)).ConfigureAwait(false))
                return;
        }
    }

    private LogEndCommand LogEnd(ulong end) => new(options.NodeId, options.InstanceId, options.OpenCounter, end);

    /// <returns>False: the metadata group refuses this node, which takes part no more.</returns>
    private async ValueTask<bool> TryProposeAsync(MetadataCommand command)
    {
        MetadataOutcome outcome = await client.ProposeAsync(command, stop).ConfigureAwait(false);
        if (outcome == MetadataOutcome.LevelNotKnown && command is RegisterNodeCommand told
            && told.SupportedFeatureLevel < options.SupportedFeatureLevel)
        {
            // The state that this node had saved is from before the level rose, as after a kill: it told less than it knows.
            _tellsFeatureLevel = true;
            outcome = await client.ProposeAsync(told with { SupportedFeatureLevel = options.SupportedFeatureLevel },
                stop).ConfigureAwait(false);
        }

        if (outcome == MetadataOutcome.Ok)
            return true;
        MetadataLog.RegistrationRefused(options.Logger, options.NodeId, outcome);
        membership.Reject(FormationErrors.Refused(FormationErrors.RefusalOf(outcome), options.NodeId, "the metadata group says so"));
        return false;
    }
}
