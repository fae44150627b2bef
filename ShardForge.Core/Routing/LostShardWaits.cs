namespace ShardForge.Routing;

/// <summary>Tells whoever holds a place in a queue that one of its calls waits for a shard without a leader (R275).</summary>
/// <remarks>The handlers flow with the execution context, so only large requests set one.</remarks>
internal static class LostShardWaits
{
    private static readonly AsyncLocal<Action?> s_handlers = new();

    /// <summary>Adds a handler for the calling async method and all that it starts. It may run often, and on any thread.</summary>
    public static void Observe(Action handler) => s_handlers.Value += handler;

    public static void Report() => s_handlers.Value?.Invoke();
}
