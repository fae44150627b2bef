using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Options;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Keeps cached responses in the cluster alone, so an eviction holds on all copies when it returns.</summary>
/// <remarks>
/// The middleware names a response's tags only after it has rendered it. So the response gets the versions that its tags had at the
/// timestamp of its request. The middleware logs the errors of this store, and renders the response.
/// </remarks>
internal sealed class ClusterOutputCacheStore : IOutputCacheStore, IDisposable
{
    private readonly SharedKeys _keys;
    private readonly RequestTimestamps _timestamps;
    private readonly TaggedStore _store;
    private readonly SizeBudget _budget;

    public ClusterOutputCacheStore(SharedKeys keys, RequestTimestamps timestamps, IOptions<OutputCacheOptions> options)
    {
        (_keys, _timestamps, _store) = (keys, timestamps, new TaggedStore(keys, "output-cache"));
        _budget = new SizeBudget(keys, _store, options.Value.SizeLimit);
    }

    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        await _timestamps.RequireAsync().ConfigureAwait(false);
        Guid databases = _timestamps.Current is { } taken ? (await taken.ConfigureAwait(false)).Databases
            : await _keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false);
        return (await _store.GetAsync(key, databases, cancellationToken).ConfigureAwait(false))?.Bytes.ToArray();
    }

    public async ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(key);
        ArgumentNullException.ThrowIfNull(value);
        RequestStart? start = _timestamps.Current is { } taken ? await taken.ConfigureAwait(false) : null;
        Guid databases = await _keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false);
        if (start is not null && start.Databases != databases)
            return;
        TagVersion[] versions = await _store.ReadAsync(Array.ConvertAll(tags ?? [], TaggedStore.Hash), start?.At, cancellationToken)
            .ConfigureAwait(false);
        TimeSpan lifetime = TaggedStore.Clamp(validFor);
        byte[] stored = TaggedStore.Encode(new TaggedValue(value, versions, databases, _keys.Time.GetUtcNow() + lifetime));
        await _budget.StoreAsync(TaggedStore.Hash(key), stored, lifetime, cancellationToken).ConfigureAwait(false);
    }

    public async ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(tag);
        TagVersion version = new(TaggedStore.Hash(tag), Guid.NewGuid());
        await _keys.WriteAsync(_store.PutVersion(new WriteBatch(), version), cancellationToken).ConfigureAwait(false);
    }

    public void Dispose() => _budget.Dispose();
}
