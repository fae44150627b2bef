using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Node;

/// <summary>Publishes this node's labels to the cluster metadata if they have changed since its last start.</summary>
internal sealed class NodeLabelPublisher(NodeCore core)
{
    public Task RunAsync() => core.Tasks.RunToEndAsync("label registration", PublishAsync, core.Stopping);

    private async Task PublishAsync()
    {
        string labels = NodeLabels.Write(core.Config.Labels);
        if (core.Metadata.State.FindNode(core.NodeId) is { } node && node.Labels != labels)
            await core.Metadata.ProposeAsync(new LabelNodeCommand(core.NodeId, labels), core.Stopping).ConfigureAwait(false);
    }
}
