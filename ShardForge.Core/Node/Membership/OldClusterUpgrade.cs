using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;

namespace ShardForge.Node.Membership;

/// <summary>Raises a cluster of an older release to <see cref="FeatureLevels.MinSupported"/> before this node serves (R195).</summary>
/// <remarks>
/// The metadata group raises the level only if every member is registered with it. So a member that is down is registered again, with the
/// same directory and run, and the level that it will need in order to return. Version 0.7 can apply and replay that command, which a new
/// kind of command would not allow. If the member has returned meanwhile, its run is later, and the command does nothing.
/// </remarks>
internal sealed class OldClusterUpgrade(NodeCore core)
{
    private const int Level = FeatureLevels.MinSupported;

    private static readonly TimeSpan s_attemptLimit = TimeSpan.FromSeconds(5), s_pause = TimeSpan.FromMilliseconds(250);

    public bool IsNeeded => core.Metadata.State.FeatureLevel < Level;

    private bool IsBesideUnsupported => core.Unsupported.Describe(core.NodeId) is not null;

    /// <summary>Returns when no member runs a version before 0.7, as far as this node can reach them.</summary>
    public async Task WaitForUnsupportedNodesAsync(CancellationToken cancellationToken)
    {
        while (IsNeeded)
        {
            core.ThrowIfRejected();
            await core.Metadata.InquireAsync(waitsForAll: true, cancellationToken).ConfigureAwait(false);
            if (!IsBesideUnsupported)
                return;
            await Task.Delay(4 * s_pause, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Returns when the level is raised. This node's replica of the metadata group must be open, if it has one.</summary>
    public async Task RaiseAsync(CancellationToken cancellationToken)
    {
        int before = core.Metadata.State.FeatureLevel;
        while (IsNeeded && !await TryRaiseAsync(cancellationToken).ConfigureAwait(false))
        {
            await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);
            await WaitForUnsupportedNodesAsync(cancellationToken).ConfigureAwait(false);
        }

        if (before < Level)
            core.Logger.LogLevelRaised(core.NodeId, before, Level);
    }

    private async Task<bool> TryRaiseAsync(CancellationToken cancellationToken)
    {
        using Deadline attempt = new(s_attemptLimit, TimeProvider.System, cancellationToken);
        try
        {
            // This node registers itself, because that also checks that its directory is no old copy (R38).
            ulong run = (ulong)core.Directory.Identity.OpenCount;
            ClusterState state = await core.Metadata.WaitForAsync(
                each => each.FeatureLevel >= Level || each.FindNode(core.NodeId)?.OpenCounter == run, attempt.Token).ConfigureAwait(false);
            if (IsBesideUnsupported)
                return false;
            foreach (NodeInfo down in state.NodesExcept(core.NodeId)
                .Where(node => node.SupportedFeatureLevel < Level && !core.IsReachable(node.NodeId)))
            {
                RegisterNodeCommand again = new(down.NodeId, down.Address, down.InstanceId, down.OpenCounter, Level);
                await core.Metadata.ProposeAsync(again, attempt.Token).ConfigureAwait(false);
            }

            return await core.Metadata.RaiseFeatureLevelAsync(Level, attempt.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }
}
