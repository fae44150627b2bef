using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Sends shard requests to other nodes over the peer network. <see cref="ShardService"/> receives them.</summary>
internal sealed class PeerShardLink(PeerNetwork network, Func<Timestamp> lastKnown) : IShardLink
{
    public async ValueTask<ShardResponse> SendAsync(string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout,
        CancellationToken cancellationToken)
    {
        if (timeout <= TimeSpan.Zero)
            throw new ShardLinkException($"no time was left to ask {nodeId}", mayHaveLeft: false);
        using RoundTripCounter.Trip trip = RoundTripCounter.Begin();
        PeerBuffer payload = new();
        ShardFrame.WriteRequest(payload, call, mayRelay, timeout, lastKnown());
        try
        {
            using PeerBuffer answer = await network.SendAsync(
                nodeId, PeerService.Shard, payload, PeerPriority.Request, timeout, cancellationToken).ConfigureAwait(false);
            return ShardCodec.ReadResponse(answer.Span);
        }
        catch (PeerUnavailableException error)
        {
            throw new ShardLinkException(error.Message, error.MayHaveBeenSent, error);
        }
        catch (InvalidDataException error)
        {
            throw new ShardLinkException($"{nodeId} sent an invalid response: {error.Message}", mayHaveLeft: true, error);
        }
    }

    public bool IsConnected(string nodeId) => network.IsConnected(nodeId);

    public Task PostAsync(string nodeId, ShardCall call, TimeSpan timeout, CancellationToken cancellationToken)
    {
        PeerBuffer payload = new();
        ShardFrame.WriteRequest(payload, call, mayRelay: true, timeout, lastKnown());
        network.TrySend(nodeId, PeerService.Shard, payload, PeerPriority.Request);
        return Task.CompletedTask;
    }
}
