using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Metadata.Formation;

/// <summary>
/// Handles join requests: has the metadata group register the new node, or replace the node's earlier data directory (R38, R160).
/// </summary>
/// <remarks>The class is thread-safe.</remarks>
internal sealed class JoinHandler(MetadataOptions options, KnownClusterState known, MetadataClient client, CancellationToken stop)
{
    /// <summary>The most removals that are proposed at once. They copy no data.</summary>
    private const int StepsMax = 32;

    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(2);

    /// <param name="request">The joining node's identity.</param>
    /// <param name="isMember">Whether this node is a member itself.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>A state that includes the node, a refusal, or neither if the node should retry.</returns>
    public async ValueTask<JoinAnswer> AnswerAsync(JoinRequest request, bool isMember, CancellationToken cancellationToken)
    {
        JoinAnswer notYet = new(null, FormationRefusal.None, options.ClusterName);
        if (!string.Equals(request.ClusterName, options.ClusterName, StringComparison.Ordinal))
            return notYet with { Refusal = FormationRefusal.OtherCluster };

        // A single node that has just got a listener must register its address first, or the new node could not dial it.
        if (!isMember || known.State.FindNode(options.NodeId)?.OpenCounter < options.OpenCounter)
            return notYet;

        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, stop);
        bound.CancelAfter(s_timeout);
        try
        {
            RegisterNodeCommand node = request.Node;
            MetadataCommand command = node;
            if (known.State.FindNode(node.NodeId) is { } earlier && earlier.InstanceId != Guid.Empty
                && earlier.InstanceId != node.InstanceId)
            {
                ReplaceNodeCommand replace =
                    new(earlier.NodeId, node.Address, earlier.InstanceId, node.InstanceId, node.OpenCounter, node.SupportedFeatureLevel);

                // A replacement voids the old directory, and one in memory could not even take over its replicas (R137).
                if (client.IsInUse(replace) || (earlier is { HasDisk: true, IsRemoved: false } && InMemoryInstance.Is(node.InstanceId)))
                    return notYet with { Refusal = FormationRefusal.OtherInstance };
                if (!earlier.IsInMemory && !await TryRetireAsync(earlier, bound.Token).ConfigureAwait(false))
                    return notYet;
                command = replace;
            }

            MetadataOutcome outcome = await client.ProposeAsync(command, bound.Token).ConfigureAwait(false);
            if (outcome != MetadataOutcome.Ok)
                return notYet with { Refusal = FormationErrors.RefusalOf(outcome) };
            if (command is ReplaceNodeCommand done)
                MetadataLog.Replaced(options.Logger, options.NodeId, done.NodeId, done.InstanceId);
            return notYet with
            {
                State = await known.WaitForAsync(
                    state => state.FindNode(node.NodeId) is { } registered && registered.InstanceId == node.InstanceId
                        && registered.OpenCounter >= node.OpenCounter,
                    bound.Token).ConfigureAwait(false),
            };
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return notYet;
        }
    }

    /// <summary>Takes the replicas of a node's registered directory out of their groups, unless one of the groups needs it.</summary>
    /// <returns>Whether the directory may be voided.</returns>
    private async Task<bool> TryRetireAsync(NodeInfo earlier, CancellationToken cancellationToken)
    {
        // A new run of that directory means that it has returned.
        while (known.State is var state && state.FindNode(earlier.NodeId) is { } node && node.InstanceId == earlier.InstanceId
            && node.OpenCounter == earlier.OpenCounter && options.Link?.IsConnected(node.NodeId, node.InstanceId) != true)
        {
            if (Replacement.FindNeeded(state, node, client.IsReachable).Count > 0)
                return false;
            if (!options.RunsPlacement || Replacement.IsRetired(state, node, client.IsReachable))
                return true;
            await Task.WhenAll(Replacement.Plan(state, node).Take(StepsMax)
                .Select(step => client.ProposeAsync(step, cancellationToken).AsTask())).ConfigureAwait(false);
            await known.WaitForAsync(newer => newer.Version > state.Version, cancellationToken).ConfigureAwait(false);
        }

        return false;
    }
}
