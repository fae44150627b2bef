using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata.Formation;

/// <summary>
/// Handles join requests: has the metadata group register the new node, or replace the node's earlier data directory (R38).
/// </summary>
/// <remarks>The class is thread-safe.</remarks>
internal sealed class JoinHandler(MetadataOptions options, KnownClusterState known, MetadataClient client, CancellationToken stop)
{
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
}
