using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Memory;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Keeps cached responses in the cluster alone, so an eviction holds on all copies when it returns.</summary>
/// <remarks>
/// The middleware names a response's tags only after it has rendered it. So the time of the miss is remembered, and the response gets the
/// versions that its tags had then. The middleware logs the errors of this store, and renders the response.
/// </remarks>
internal sealed class ClusterOutputCacheStore(SharedKeys keys) : IOutputCacheStore, IDisposable
{
    private const int MissesMax = 100_000;

    // Each miss renews the entry. One that an uncached response has left behind could otherwise expire while the next one is rendered.
    private static readonly MemoryCacheEntryOptions s_miss = new() { Size = 1, SlidingExpiration = TimeSpan.FromMinutes(2) };

    private readonly TaggedStore _store = new(keys, "output-cache");
    private readonly MemoryCache _misses = new(new MemoryCacheOptions { SizeLimit = MissesMax });

    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        if (await _store.GetAsync(key, cancellationToken).ConfigureAwait(false) is { } value)
            return value.Bytes.ToArray();

        // Of several requests that miss, the first one renders.
        Guid id = TaggedStore.Hash(key);
        if (!_misses.TryGetValue(id, out _))
            _misses.Set(id, (await keys.Node.GetFeedPositionAsync(cancellationToken).ConfigureAwait(false)).Timestamp, s_miss);
        return null;
    }

    public async ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        ArgumentNullException.ThrowIfNull(value);
        Guid id = TaggedStore.Hash(key);
        Timestamp? missedAt = _misses.TryGetValue(id, out Timestamp at) ? at : null;
        try
        {
            TagVersion[] versions = await _store.ReadAsync(Array.ConvertAll(tags ?? [], TaggedStore.Hash), missedAt, cancellationToken)
                .ConfigureAwait(false);
            await keys.WriteAsync(_store.PutValue(new WriteBatch(), key, value, versions, validFor), cancellationToken)
                .ConfigureAwait(false);
        }
        finally
        {
            _misses.Remove(id);
        }
    }

    public async ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(tag);
        await keys.WriteAsync(_store.PutVersion(new WriteBatch(), new TagVersion(TaggedStore.Hash(tag), Guid.NewGuid())), cancellationToken)
            .ConfigureAwait(false);
    }

    public void Dispose() => _misses.Dispose();
}
