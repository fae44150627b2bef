using ShardForge.Common;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary><content>Broadcasts to all replicas of a shard.</content></summary>
internal sealed partial class Router
{
    public bool IsLedHere(ShardId shard) => _options.Replicas.Find(shard) is { IsServing: true };

    /// <summary>Sends a request once to each replica of a shard, leader or follower. An unreachable replica misses it.</summary>
    public Task TellReplicasAsync(ShardRequest request, ShardRoute route, Deadline deadline)
    {
        List<Task> telling = [];
        foreach (string node in route.Nodes)
        {
            if (IsLocal(node) || !_breaker.IsOpen(node))
                telling.Add(TellAsync(node, new ShardCall(route.Shard, route.Epoch, request), deadline));
        }

        return Task.WhenAll(telling);
    }

    private async Task TellAsync(string node, ShardCall call, Deadline deadline)
    {
        try
        {
            await SendAsync(node, call, mayRelay: false, deadline).ConfigureAwait(false);
            _breaker.Succeeded(node);
        }
        catch (ShardLinkException)
        {
            _breaker.Failed(node);
        }
        catch (Exception error) when (error is OverloadedException or OperationCanceledException)
        {
            return;
        }
    }
}
