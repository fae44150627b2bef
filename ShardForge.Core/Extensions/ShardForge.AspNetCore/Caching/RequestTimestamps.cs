using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Gives each request whose response may be cached a timestamp of the cluster from before that response is rendered.</summary>
/// <remarks>
/// It is the last base policy, because the store does not see every such request: some share the lookup of another, and some have none.
/// The policies of the endpoint run later, so an endpoint that has one counts as cached.
/// </remarks>
internal sealed class RequestTimestamps(SharedKeys keys, IHttpContextAccessor requests) : IOutputCachePolicy
{
    /// <summary>The timestamp of the current request, or null if it has none. The task fails if the cluster has not answered.</summary>
    public Task<Timestamp>? Current =>
        requests.HttpContext is { } http && http.Items.TryGetValue(this, out object? taken) ? (Task<Timestamp>?)taken : null;

    /// <summary>Takes the timestamp at a lookup, if the application's <see cref="IOutputCachePolicyProvider"/> omits this policy.</summary>
    public Task RequireAsync() => Current
        ?? (requests.HttpContext?.Features.Get<IOutputCacheFeature>()?.Context is { EnableOutputCaching: true } context
            ? TakeAsync(context.HttpContext) : Task.CompletedTask);

    public async ValueTask CacheRequestAsync(OutputCacheContext context, CancellationToken cancellation)
    {
        if (context.EnableOutputCaching || HasPolicy(context.HttpContext.GetEndpoint()?.Metadata))
            await ((Task)TakeAsync(context.HttpContext)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public ValueTask ServeFromCacheAsync(OutputCacheContext context, CancellationToken cancellation) => ValueTask.CompletedTask;

    public ValueTask ServeResponseAsync(OutputCacheContext context, CancellationToken cancellation) => ValueTask.CompletedTask;

    private static bool HasPolicy(EndpointMetadataCollection? metadata) =>
        metadata?.GetMetadata<IOutputCachePolicy>() is not null || metadata?.GetMetadata<OutputCacheAttribute>() is not null;

    private Task<Timestamp> TakeAsync(HttpContext http)
    {
        Task<Timestamp> taken = ReadAsync(http.RequestAborted);
        http.Items[this] = taken;
        return taken;
    }

    private async Task<Timestamp> ReadAsync(CancellationToken cancellationToken) =>
        (await keys.Node.GetFeedPositionAsync(cancellationToken).ConfigureAwait(false)).Timestamp;
}
