using ShardForge.Metadata.Group;
using ShardForge.Metadata.Settings;

namespace ShardForge.Node;

/// <summary>Tells the cluster whether this node has a key, if that has changed. The node is ready only after that.</summary>
internal sealed class NodeKeyPublisher(NodeCore core)
{
    private bool HasKey => core.Keys is not null;

    public Task RunAsync() => EncryptedNodes.Has(core.Metadata.State, core.NodeId) == HasKey ? Task.CompletedTask
        : core.Tasks.RunToEndAsync("key registration", PublishAsync, core.Stopping);

    private async Task PublishAsync()
    {
        await core.BroughtUp.WaitAsync(core.Stopping).ConfigureAwait(false);
        Timestamp at = await core.Metadata.Timestamps.NextAsync(core.Stopping).ConfigureAwait(false);
        SetSettingCommand command = new(EncryptedNodes.NameOf(core.NodeId), HasKey ? "on" : null, null, at, core.NodeId);
        await core.Metadata.ProposeAsync(command, core.Stopping).ConfigureAwait(false);
        await core.Metadata.WaitForAsync(state => state.ChangedSettings.Has(command), core.Stopping).ConfigureAwait(false);
    }
}
