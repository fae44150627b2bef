using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Node;

/// <summary>
/// Removes a node from the cluster: checks that every group keeps its quorum, records the removal in the metadata group, and waits for it
/// to complete.
/// </summary>
internal sealed class NodeRemoval(NodeCore core)
{
    /// <summary>
    /// How long a removal that would break a quorum is rechecked before it is refused, since a connection may be opening or a node
    /// restarting.
    /// </summary>
    private static readonly TimeSpan s_removalPatience = TimeSpan.FromSeconds(2), s_removalLook = TimeSpan.FromMilliseconds(100);

    /// <summary>Takes a node out of the cluster. Completes when its replicas are elsewhere and it is removed.</summary>
    public async Task RunAsync(string nodeId, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        core.ThrowIfDisposed();
        cancellationToken.ThrowIfCancellationRequested();
        using Deadline either = Deadline.WithoutLimit(cancellationToken, core.Stopping);
        try
        {
            await core.Metadata.Formed.WaitAsync(either.Token).ConfigureAwait(false);
            await CheckRemovalAsync(nodeId, either.Token).ConfigureAwait(false);
            MetadataOutcome outcome = await LeaveAsync(nodeId, either.Token).ConfigureAwait(false);
            switch (outcome)
            {
                case MetadataOutcome.Ok:
                    break;
                case MetadataOutcome.UnknownNode:
                    throw new ArgumentException(
                        $"There is no node '{nodeId}' in cluster '{core.Config.ClusterName}'. Nothing was changed.", nameof(nodeId));
                case MetadataOutcome.LastNode:
                    throw new InvalidOperationException(
                        $"Node '{nodeId}' is the only one of cluster '{core.Config.ClusterName}': there is none to take its data. "
                        + "Nothing was changed.");
                default:
                    throw new InvariantViolatedException($"The removal of node '{nodeId}' ended with {outcome}.");
            }

            // The instance id detects a node that was removed and has already rejoined with an empty directory.
            Guid? instance = core.Metadata.State.FindNode(nodeId)?.InstanceId;
            // A node that removes itself may never see the new state; it only finds that its peers reject it.
            await core.Metadata.WaitForAsync(
                state => state.FindNode(nodeId) is { } node
                    && (node.IsRemoved || (instance is not null && node.InstanceId != instance)
                        || (core.IsThisNode(nodeId) && core.Metadata.Rejection is not null)),
                either.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            either.ThrowUnlessOutOfTime(error, DescribeRemoval(nodeId));
            throw;
        }
    }

    // No peer answers a node that has been removed, so it would repeat the command for ever if the first answer was lost.
    private async Task<MetadataOutcome> LeaveAsync(string nodeId, CancellationToken cancellationToken)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<MetadataOutcome> leave = core.Metadata.ProposeAsync(new LeaveNodeCommand(nodeId), end.Token).AsTask();
        await Task.WhenAny(leave, core.Metadata.WaitForAsync(_ => core.Metadata.Rejection is not null, end.Token).AsTask())
            .ConfigureAwait(false);
        await end.CancelAsync().ConfigureAwait(false);
        try
        {
            return await leave.ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            if (!core.IsThisNode(nodeId))
                core.ThrowIfRejected();
            return MetadataOutcome.Ok;
        }
    }

    /// <summary>
    /// Refuses to remove a live node unless each of its groups keeps a responding majority. A node that is down is never refused: removing
    /// it loses nothing and lets its shards get a replacement replica. The placement planner rechecks at every later step.
    /// </summary>
    private async Task CheckRemovalAsync(string nodeId, CancellationToken cancellationToken)
    {
        long begun = Stopwatch.GetTimestamp();
        while (core.IsReachable(nodeId) && core.Metadata.State is var state && state.FindNode(nodeId) is { IsActive: true })
        {
            IReadOnlyList<StuckGroup> stuck = RemovalCheck.Find(state, nodeId, core.IsReachable);
            if (stuck.Count == 0)
                return;
            if (Stopwatch.GetElapsedTime(begun) > s_removalPatience)
                throw new MajorityAtRiskException(PlacementWaits.DescribeRefusal(state, nodeId, stuck, core.IsReachable));
            await Task.Delay(s_removalLook, cancellationToken).ConfigureAwait(false);
        }
    }

    private string DescribeRemoval(string nodeId)
    {
        if (core.Metadata.Current?.FindNode(nodeId) is not { IsLeaving: true })
            return "Whether it has begun is not known: the metadata group did not answer.";
        IReadOnlyList<string> waits = PlacementWaits.Describe(core.Metadata.State, core.IsReachable);
        return waits.Count == 0
            ? "The removal continues: its replicas are being moved."
            : $"The removal goes on when it can: {string.Join(' ', waits)}";
    }
}
