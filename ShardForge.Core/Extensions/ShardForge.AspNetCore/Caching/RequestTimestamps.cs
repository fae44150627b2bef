using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace ShardForge.AspNetCore.Caching;

/// <summary>The time of the cluster, and the id of the application's databases, before a response is rendered.</summary>
internal sealed record RequestStart(Timestamp At, Guid Databases);

/// <summary>Gives each request whose response may be cached a timestamp of the cluster from before that response is rendered.</summary>
/// <remarks>
/// It is the last base policy, because the store does not see every such request: some share the lookup of another, and some have none.
/// The policies of the endpoint run later, so an endpoint that has one counts as cached.
/// </remarks>
internal sealed class RequestTimestamps(SharedKeys keys, IHttpContextAccessor requests) : IOutputCachePolicy
{
    /// <summary>The timestamp of the current request, or null if it has none. The task fails if the cluster has not answered.</summary>
    public Task<RequestStart>? Current =>
        requests.HttpContext is { } http && http.Items.TryGetValue(this, out object? taken) ? (Task<RequestStart>?)taken : null;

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

    private Task<RequestStart> TakeAsync(HttpContext http)
    {
        Task<RequestStart> taken = ReadAsync(http.RequestAborted);
        http.Items[this] = taken;
        return taken;
    }

    private async Task<RequestStart> ReadAsync(CancellationToken cancellationToken) =>
        new((await keys.Node.GetFeedPositionAsync(cancellationToken).ConfigureAwait(false)).Timestamp,
            await keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false));
}
