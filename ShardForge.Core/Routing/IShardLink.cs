using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Carries a request to the replica of a shard on another node.</summary>
internal interface IShardLink
{
    /// <param name="nodeId">The node to send to.</param>
    /// <param name="call">The request.</param>
    /// <param name="mayRelay">Whether a follower may forward the request to the leader, which this node may be unable to reach.</param>
    /// <param name="timeout">How long to wait for the response.</param>
    /// <param name="cancellationToken">Stops the wait, not the request.</param>
    /// <exception cref="ShardLinkException">No response came. The exception says whether the request may have arrived.</exception>
    /// <exception cref="OverloadedException">The queue to the node is full, and the request was not sent.</exception>
    ValueTask<ShardResponse> SendAsync(string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout,
        CancellationToken cancellationToken);

    /// <summary>Whether the link to a node is open.</summary>
    bool IsConnected(string nodeId) => true;

    /// <summary>Sends a one-way request, which may be lost silently. A follower forwards it to the leader.</summary>
    /// <returns>A task that completes when this node is done with the request, and never fails.</returns>
    async Task PostAsync(string nodeId, ShardCall call, TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            await SendAsync(nodeId, call, mayRelay: true, timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardLinkException or OverloadedException or OperationCanceledException)
        {
            // Treat the failure as a lost message.
        }
    }
}

/// <summary>A request to another node was not answered.</summary>
internal sealed class ShardLinkException(string message, bool mayHaveLeft, Exception? innerException = null)
    : Exception(message, innerException)
{
    /// <summary>Whether the request may have reached the other node. If false, it certainly did not.</summary>
    public bool MayHaveLeft { get; } = mayHaveLeft;
}
