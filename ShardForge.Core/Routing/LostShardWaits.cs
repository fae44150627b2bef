namespace ShardForge.Routing;

/// <summary>Tells whoever holds a place in a queue that one of its calls waits for a shard without a leader (R275).</summary>
/// <remarks>
/// A handler flows with the execution context, also into background work that outlives the request and serves others, such as the feed
/// of the first LISTEN. Disposing of it cuts that tie, so such work neither calls nor keeps the request.
/// </remarks>
internal sealed class LostShardWaits : IDisposable
{
    private static readonly AsyncLocal<LostShardWaits?> s_newest = new();

    private readonly LostShardWaits? _outer;
    private volatile Action? _handler;

    private LostShardWaits(Action handler, LostShardWaits? outer) => (_handler, _outer) = (handler, outer);

    /// <summary>Adds a handler for the calling async method and all that it starts. It may run often, and on any thread.</summary>
    public static LostShardWaits Observe(Action handler)
    {
        LostShardWaits? outer = s_newest.Value;
        while (outer is { _handler: null })
            outer = outer._outer;
        return s_newest.Value = new LostShardWaits(handler, outer);
    }

    public static void Report()
    {
        for (LostShardWaits? each = s_newest.Value; each is not null; each = each._outer)
            each._handler?.Invoke();
    }

    public void Dispose() => _handler = null;
}
