using ShardForge.Consensus;

namespace ShardForge.Node;

/// <summary>
/// Transfers the leadership of this node's Raft groups to other members before a shutdown, so that no shard waits for an election.
/// </summary>
internal sealed class LeadershipTransferOnStop(NodeCore core)
{
    private static readonly TimeSpan s_handOverLimit = TimeSpan.FromSeconds(2);

    /// <summary>Transfers every leadership that another node can take, within a time limit.</summary>
    public async Task RunAsync()
    {
        using CancellationTokenSource limit = new(s_handOverLimit);
        List<Task> handing = [];
        foreach (IRaftGroup group in core.Raft.Groups)
        {
            // The last node to stop has no peer to transfer to, and need not wait.
            if (group.Status is { IsLeader: true } status
                && status.Members.Any(member => !string.Equals(member.NodeId, core.NodeId, StringComparison.Ordinal)
                    && core.Network.IsConnected(member.NodeId)))
                handing.Add(HandOverAsync(group, limit.Token));
        }

        await Task.WhenAll(handing).ConfigureAwait(false);
    }

    private async Task HandOverAsync(IRaftGroup group, CancellationToken cancellationToken)
    {
        try
        {
            if (!await group.TransferLeadershipAsync(null, cancellationToken).ConfigureAwait(false))
                core.Logger.LogNotHandedOver(core.NodeId, group.Shard, error: null);
        }
        catch (Exception error) when (error is OperationCanceledException or ShardForgeException or ObjectDisposedException)
        {
            // The other members will elect a leader themselves, a little later.
            core.Logger.LogNotHandedOver(core.NodeId, group.Shard, error);
        }
    }
}
