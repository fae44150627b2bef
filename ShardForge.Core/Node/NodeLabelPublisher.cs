using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Node;

/// <summary>Publishes this node's labels to the cluster metadata if they have changed since its last start.</summary>
internal sealed class NodeLabelPublisher(NodeCore core)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(5);

    /// <summary>Publishes the labels, waiting if necessary until every node runs a build that supports them.</summary>
    public async Task RunAsync()
    {
        string labels = NodeLabels.Write(core.Config.Labels);
        try
        {
            while (core.Metadata.State.FindNode(core.NodeId) is { } node && node.Labels != labels)
            {
                if (core.Metadata.KnownFeatureLevel >= FeatureLevels.Settings
                    && await core.Metadata.RaiseFeatureLevelAsync(FeatureLevels.Settings, core.Stopping).ConfigureAwait(false))
                {
                    await core.Metadata.ProposeAsync(new LabelNodeCommand(core.NodeId, labels), core.Stopping).ConfigureAwait(false);
                    return;
                }

                await Task.Delay(s_pause, core.Stopping).ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException)
        {
            // The node stops.
        }
    }
}
