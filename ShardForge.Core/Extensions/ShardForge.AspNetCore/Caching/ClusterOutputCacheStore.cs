using Microsoft.AspNetCore.OutputCaching;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Keeps cached responses in the cluster alone, so an eviction holds on all copies when it returns.</summary>
/// <remarks>
/// The middleware names a response's tags only after it has rendered it. So the response gets the versions that its tags had at the
/// timestamp of its request. The middleware logs the errors of this store, and renders the response.
/// </remarks>
internal sealed class ClusterOutputCacheStore(SharedKeys keys, RequestTimestamps timestamps) : IOutputCacheStore
{
    private readonly TaggedStore _store = new(keys, "output-cache");

    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        await timestamps.RequireAsync().ConfigureAwait(false);
        return (await _store.GetAsync(key, cancellationToken).ConfigureAwait(false))?.Bytes.ToArray();
    }

    public async ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        ArgumentNullException.ThrowIfNull(value);
        Timestamp? begunAt = timestamps.Current is { } taken ? await taken.ConfigureAwait(false) : null;
        TagVersion[] versions = await _store.ReadAsync(Array.ConvertAll(tags ?? [], TaggedStore.Hash), begunAt, cancellationToken)
            .ConfigureAwait(false);
        await keys.WriteAsync(_store.PutValue(new WriteBatch(), key, value, versions, validFor), cancellationToken).ConfigureAwait(false);
    }

    public async ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(tag);
        await keys.WriteAsync(_store.PutVersion(new WriteBatch(), new TagVersion(TaggedStore.Hash(tag), Guid.NewGuid())), cancellationToken)
            .ConfigureAwait(false);
    }
}
