using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary><content>One-way messages, which are sent once and get no response.</content></summary>
internal sealed partial class Router
{
    /// <summary>
    /// Sends a best-effort hint to a shard's leader. The message may be lost, so it must only speed up something that would happen anyway.
    /// A remote leader costs one frame and no wait.
    /// </summary>
    /// <param name="request">The message.</param>
    /// <param name="key">Any key of the shard.</param>
    /// <param name="cancellationToken">Cancels the local part of the work.</param>
    /// <returns>A task that completes when this node is done with the message, and never fails.</returns>
    public Task PostAsync(ShardRequest request, ReadOnlyMemory<byte> key, CancellationToken cancellationToken) =>
        _options.Maps.Current is { } map ? PostAsync(request, map.Find(key.Span), cancellationToken) : Task.CompletedTask;

    /// <summary>Sends a best-effort hint to the leader of the given shard.</summary>
    public Task PostAsync(ShardRequest request, ShardRoute route, CancellationToken cancellationToken)
    {
        if (GetLeader(route.Shard) is not { } leader)
            return Task.CompletedTask;
        ShardCall call = new(route.Shard, route.Epoch, request);
        if (IsLocal(leader))
            return TellHereAsync(call, cancellationToken);

        // While the link to the leader is down, a follower forwards the message.
        string target = _options.Link.IsConnected(leader) ? leader
            : route.Nodes.FirstOrDefault(node => !IsLocal(node) && _options.Link.IsConnected(node), leader);
        return _options.Link.PostAsync(target, call, _options.AttemptTimeout, cancellationToken);
    }

    private async Task TellHereAsync(ShardCall call, CancellationToken cancellationToken)
    {
        if (_options.Replicas.Find(call.Shard) is not { } replica)
            return;
        try
        {
            await replica.ExecuteAsync(call, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ObjectDisposedException or ShardForgeException or OperationCanceledException)
        {
            // Treat the failure as a lost message.
        }
    }
}
