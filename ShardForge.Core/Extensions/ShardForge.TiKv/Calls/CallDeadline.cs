using Grpc.Core;

namespace ShardForge.TiKv.Calls;

/// <summary>Limits a wait, so that the answer reaches the client before the client's own deadline.</summary>
internal static class CallDeadline
{
    private const double UsedShare = 0.8;

    /// <summary>Returns a source that is cancelled with the call, after a limit, or when a fifth of the client's time is left.</summary>
    public static CancellationTokenSource EndEarlier(ServerCallContext call, TimeSpan limit)
    {
        CancellationTokenSource source = CancellationTokenSource.CreateLinkedTokenSource(call.CancellationToken);
        double left = (call.Deadline - DateTime.UtcNow).TotalMilliseconds;
        source.CancelAfter((int)Math.Clamp(left * UsedShare, 0, limit.TotalMilliseconds));
        return source;
    }
}
