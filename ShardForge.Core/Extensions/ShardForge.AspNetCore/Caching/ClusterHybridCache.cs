using System.Collections.Concurrent;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using static Microsoft.Extensions.Caching.Hybrid.HybridCacheEntryFlags;

namespace ShardForge.AspNetCore.Caching;

/// <summary>A <see cref="HybridCache"/> with values in memory and in the cluster, which hears of the removals of all copies.</summary>
/// <remarks>
/// Every value has two more tags, its own key and <c>*</c>, so each kind of removal is a new version of a tag.
/// <para>.NET's implementation cannot do the local part. It keeps a value whose key or tag was removed during the load, and answers later
/// callers from that load. With a second level, it reads the removal time of a tag only once. Without one, it ignores the flags for that
/// level, so calls that differ in them would share a load. A seeded test compares the two instead, call by call.</para>
/// </remarks>
internal sealed partial class ClusterHybridCache : HybridCache, IAsyncDisposable, IDisposable
{
    private const string Wildcard = "*";

    private static readonly TimeSpan s_openPatience = TimeSpan.FromSeconds(1);
    private static readonly Guid s_all = TagOf(Wildcard);

    private readonly SharedKeys _keys;
    private readonly IMemoryCache _memory;
    private readonly HybridCacheOptions _options;
    private readonly EntrySettings _defaults;
    private readonly Serializers _serializers;
    private readonly TaggedStore _store;
    private readonly Subscription _feed;
    private readonly Removals _removals = new();
    private readonly SharedLoads<(string Key, Type Type, HybridCacheEntryFlags Flags, Guid? Databases), Entry> _loads = new();

    // The versions that this copy is writing or has written, and that the feed has yet to deliver.
    private readonly ConcurrentDictionary<Guid, bool> _ownVersions = new();

    public ClusterHybridCache(SharedKeys keys, IServiceProvider services, IMemoryCache memory, IOptions<HybridCacheOptions> options)
    {
        (_keys, _memory, _options, _store) = (keys, memory, options.Value, new TaggedStore(keys, "hybrid-cache"));
        (_defaults, _serializers) = (EntrySettings.Default.With(_options.DefaultEntryOptions), new Serializers(services));
        _feed = new Subscription(keys, _store.TagsPath, Hear, () =>
        {
            _ownVersions.Clear();
            _removals.Add(s_all);
        }, token => keys.Identity.ReadAsync(token).AsTask());
    }

    public override ValueTask<T> GetOrCreateAsync<TState, T>(string key, TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default) => GetOrCreateAsync(key, (State: state, Factory: factory),
            static (call, _, token) => call.Factory(call.State, token), options, tags, cancellationToken);

    public override async ValueTask<T> GetOrCreateAsync<TState, T>(string key, TState state,
        Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        EntrySettings settings = _defaults.With(options);
        cancellationToken.ThrowIfCancellationRequested();
        if (!IsCacheable(key))
        {
            return settings.Has(DisableUnderlyingData) ? default!
                : await factory(state, new HybridCacheEntryContext(options), cancellationToken).ConfigureAwait(false);
        }

        long askedAt = _removals.Now;
        Guid[]? all = null;
        while (true)
        {
            Guid? databases = await IdentifyAsync(!settings.Has(DisableDistributedCache), cancellationToken).ConfigureAwait(false);
            if (!settings.Has(DisableLocalCacheRead) && _feed.IsCurrent && _memory.Get(new MemoryKey(key)) is Entry<T> kept
                && databases is not null && kept.Origin.Databases == databases && !IsRemoved(kept.Origin))
            {
                return Read(kept);
            }

            // A load that began before a removal must not answer a call that began after it.
            Request<TState, T> request = new(key, state, factory, options, all ??= TagsOf(key, tags), databases);
            Entry loaded = await JoinAsync(request, settings, cancellationToken).ConfigureAwait(false);
            if (loaded.Origin.LoadedAt >= askedAt || !IsRemoved(loaded.Origin))
                return Read((Entry<T>)loaded);
        }
    }

    public override async ValueTask SetAsync<T>(string key, T value, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        EntrySettings settings = _defaults.With(options);
        Guid[] all = TagsOf(key, tags);
        byte[] bytes = Serialize(value, settings);
        bool isCacheable = IsCacheable(key);
        Guid? databases = await IdentifyAsync(needsCluster: false, cancellationToken).ConfigureAwait(false);
        long before = _removals.Now;
        if (!settings.Has(DisableDistributedCacheWrite))
        {
            TagVersion version = new(all[0], Guid.NewGuid());
            WriteBatch batch = new();
            if (isCacheable && Fits(bytes))
            {
                databases = await _keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false);
                TagVersion[] versions = [version, .. await _store.ReadAsync(all[1..], at: null, cancellationToken).ConfigureAwait(false)];
                DateTimeOffset expiresAt = _keys.Time.GetUtcNow() + settings.Expiration;
                _store.PutValue(batch, key, new TaggedValue(bytes, versions, databases.Value, expiresAt, options?.LocalSize));
            }

            await WriteVersionsAsync(batch, [version], cancellationToken).ConfigureAwait(false);
        }
        else if (settings.Has(DisableLocalCacheWrite))
        {
            return;
        }

        // The value stays in memory unless somebody else has removed or set it meanwhile.
        if (_removals.Replace(all[0], before, all) is { } setAt && isCacheable)
            Keep(key, EntryOf(value, bytes, new Origin(all, setAt, databases)), bytes.Length, settings);
    }

    public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
        RemoveAsync([key], cancellationToken);

    public override ValueTask RemoveAsync(IEnumerable<string> keys, CancellationToken cancellationToken = default) =>
        RemoveTagsAsync((keys ?? []).Select(TagOfKey), cancellationToken);

    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
        RemoveByTagAsync([tag], cancellationToken);

    public override ValueTask RemoveByTagAsync(IEnumerable<string> tags, CancellationToken cancellationToken = default) =>
        RemoveTagsAsync((tags ?? []).Select(TagOf), cancellationToken);

    public ValueTask DisposeAsync() => _feed.DisposeAsync();

    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    private static Guid TagOf(string tag) => TaggedStore.Hash($"tag {tag}");

    private static Guid TagOfKey(string key)
    {
        ArgumentNullException.ThrowIfNull(key);
        return TaggedStore.Hash($"key {key}");
    }

    private static Guid[] TagsOf(string key, IEnumerable<string>? tags)
    {
        string[] given = [.. tags ?? []];
        return Array.Exists(given, static tag => string.IsNullOrWhiteSpace(tag) || tag == Wildcard)
            ? throw new ArgumentException($"A value's tag must not be empty, or {Wildcard}, which stands for all values.", nameof(tags))
            : [TagOfKey(key), s_all, .. given.Select(TagOf).Distinct()];
    }

    private static Entry<T> EntryOf<T>(T value, ReadOnlyMemory<byte> bytes, Origin origin) =>
        Serializers.IsImmutable<T>() ? new(origin, value, Bytes: default) : new(origin, Instance: default!, bytes);

    /// <summary>Returns the id of the databases, which the feed keeps fresh while it is current, or null if it cannot be read.</summary>
    private async ValueTask<Guid?> IdentifyAsync(bool needsCluster, CancellationToken cancellationToken)
    {
        // Whatever is loaded before the feed opens is dropped from memory then.
        if (!_feed.IsCurrent)
        {
            await _feed.OpenAsync().WaitAsync(s_openPatience, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
        }

        Guid? known = _keys.Identity.Known;
        if (_feed.IsCurrent ? known is not null : !needsCluster)
            return known;
        try
        {
            return await _keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error)
        {
            _store.ReportBypass(error);
            return null;
        }
    }

    private Task<Entry> JoinAsync<TState, T>(Request<TState, T> request, EntrySettings settings, CancellationToken cancellationToken) =>
        _loads.RunAsync(
            (request.Key, typeof(T), settings.Flags, request.Databases), token => LoadAsync(request, settings, token), cancellationToken);

    private async Task<Entry> LoadAsync<TState, T>(Request<TState, T> request, EntrySettings settings, CancellationToken cancellationToken)
    {
        (Origin origin, Timestamp heardUpTo) = (new(request.Tags, _removals.Now, request.Databases), _feed.Reached);
        DateTimeOffset begunAt = _keys.Time.GetUtcNow();
        (TaggedValue? stored, TagVersion[]? versions) = await ReadClusterAsync(request.Key, origin, settings, cancellationToken)
            .ConfigureAwait(false);
        if (stored is not null)
            return KeepStored<T>(request.Key, stored, origin, settings);
        if (settings.Has(DisableUnderlyingData))
            return new Entry<T>(origin, Instance: default!, Bytes: default);

        HybridCacheEntryContext context = new(request.Options);
        T value = await request.Factory(request.State, context, cancellationToken).ConfigureAwait(false);

        // All callers have left. The factory may have returned only a part, and a newer load may have ended meanwhile.
        cancellationToken.ThrowIfCancellationRequested();
        EntrySettings chosen = _defaults.With(context);
        byte[] bytes = Serialize(value, chosen);
        Entry<T> entry = EntryOf(value, bytes, origin);
        Keep(request.Key, entry, bytes.Length, chosen);

        // The factory may have allowed the write that its call has disabled. Then the versions from before the load are still to be read.
        bool readsLate = settings.Has(DisableDistributedCacheWrite) && _feed.IsCurrent && !heardUpTo.IsZero;
        if (chosen.Has(DisableDistributedCacheWrite) || origin.Databases is not { } databases || (versions is null && !readsLate)
            || !Fits(bytes))
        {
            return entry;
        }

        try
        {
            versions ??= await _store.ReadAsync(origin.Tags, heardUpTo, cancellationToken).ConfigureAwait(false);
            TaggedValue shared = new(bytes, versions, databases, begunAt + chosen.Expiration, context.LocalSize);
            if ((_keys.Identity.Known ?? await _keys.Identity.ReadAsync(cancellationToken).ConfigureAwait(false)) == databases)
                await _keys.WriteAsync(_store.PutValue(new WriteBatch(), request.Key, shared), cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error)
        {
            _store.ReportBypass(error);
        }

        return entry;
    }

    /// <returns>The value, or else the versions to store a new one with. Without a cluster there is neither.</returns>
    private async Task<(TaggedValue?, TagVersion[]?)> ReadClusterAsync(
        string key, Origin origin, EntrySettings settings, CancellationToken cancellationToken)
    {
        if (origin.Databases is not { } databases)
            return default;
        try
        {
            if (!settings.Has(DisableDistributedCacheRead)
                && await _store.GetAsync(key, databases, cancellationToken).ConfigureAwait(false) is { } stored
                && stored.ExpiresAt > _keys.Time.GetUtcNow() && Fits(stored.Bytes))
            {
                return (stored, null);
            }

            return settings.Has(DisableDistributedCacheWrite) || settings.Has(DisableUnderlyingData)
                ? default : (null, await _store.ReadAsync(origin.Tags, at: null, cancellationToken).ConfigureAwait(false));
        }
        catch (ShardForgeException error)
        {
            _store.ReportBypass(error);
            return default;
        }
    }

    private async ValueTask RemoveTagsAsync(IEnumerable<Guid> tags, CancellationToken cancellationToken)
    {
        TagVersion[] versions = [.. tags.Distinct().Select(static tag => new TagVersion(tag, Guid.NewGuid()))];
        try
        {
            await WriteVersionsAsync(new WriteBatch(), versions, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            foreach (TagVersion version in versions)
                _removals.Add(version.Tag);
        }
    }

    // The caller adds the removals itself. If the feed did that again, it would drop what has been cached since.
    private async Task WriteVersionsAsync(WriteBatch batch, TagVersion[] versions, CancellationToken cancellationToken)
    {
        foreach (TagVersion version in versions)
        {
            _store.PutVersion(batch, version);
            if (_feed.IsCurrent)
                _ownVersions[version.Version] = true;
        }

        try
        {
            if (batch.Count > 0)
                await _keys.WriteAsync(batch, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            // The write may have happened, or may still happen.
            foreach (TagVersion version in versions)
            {
                _ownVersions.TryRemove(version.Version, out _);
                _removals.Add(version.Tag);
            }

            throw;
        }
    }

    private void Hear(byte[] key, byte[] version)
    {
        if (!_ownVersions.TryRemove(new Guid(version), out _))
            _removals.Add(TaggedStore.HashIn(key));
    }

    private bool IsRemoved(Origin origin) => _removals.HasAnySince(origin.LoadedAt, origin.Tags);

    private Entry<T> KeepStored<T>(string key, TaggedValue stored, Origin origin, EntrySettings settings)
    {
        Entry<T> entry = EntryOf(Serializers.IsImmutable<T>() ? _serializers.Deserialize<T>(stored.Bytes) : default!, stored.Bytes,
            origin with { Tags = Array.ConvertAll(stored.Tags, static each => each.Tag) });
        TimeSpan left = stored.ExpiresAt - _keys.Time.GetUtcNow();
        Keep(key, entry, stored.Bytes.Length, settings with
        {
            LocalExpiration = left < settings.LocalExpiration ? left : settings.LocalExpiration,
            LocalSize = stored.LocalSize ?? settings.LocalSize,
        });
        return entry;
    }

    // A value that is removed already must not replace the one that was set during its load.
    private void Keep(string key, Entry entry, int bytes, EntrySettings settings)
    {
        if (settings.LocalExpiration <= TimeSpan.Zero || settings.Has(DisableLocalCacheWrite) || IsRemoved(entry.Origin))
            return;
        _memory.Set(new MemoryKey(key), entry, new MemoryCacheEntryOptions
        {
            AbsoluteExpirationRelativeToNow = settings.LocalExpiration,
            Size = settings.LocalSize ?? bytes - Serializers.MarkerBytes,
        });
    }

    private T Read<T>(Entry<T> entry) => entry.Bytes.IsEmpty ? entry.Instance : _serializers.Deserialize<T>(entry.Bytes);

    // An immutable value needs its bytes only for the cluster, or to have a size in memory.
    private byte[] Serialize<T>(T value, EntrySettings settings) => Serializers.IsImmutable<T>()
        && settings.Has(DisableDistributedCacheWrite) && (settings.Has(DisableLocalCacheWrite) || settings.LocalSize is not null)
            ? [] : _serializers.Serialize(value);

    private bool IsCacheable(string? key)
    {
        if (!string.IsNullOrWhiteSpace(key) && key.Length <= _options.MaximumKeyLength && !key.AsSpan().ContainsAnyInRange('\0', '\x1f'))
            return true;
        LogInvalidKey(_keys.Logger, key?.Length ?? 0, _options.MaximumKeyLength);
        return false;
    }

    private bool Fits(ReadOnlyMemory<byte> bytes)
    {
        bool fits = bytes.Length - Serializers.MarkerBytes <= _options.MaximumPayloadBytes;
        if (!fits)
            LogTooLarge(_keys.Logger, bytes.Length - Serializers.MarkerBytes, _options.MaximumPayloadBytes);
        return fits;
    }

    [LoggerMessage(13004, LogLevel.Warning,
        "A value of {Bytes} bytes is not shared with the other copies, because MaximumPayloadBytes is {BytesMax}")]
    private static partial void LogTooLarge(ILogger logger, int bytes, long bytesMax);

    [LoggerMessage(13006, LogLevel.Warning, "A value is not cached, because its key of {Characters} characters is blank, has a control "
        + "character, or is longer than MaximumKeyLength, which is {CharactersMax}")]
    private static partial void LogInvalidKey(ILogger logger, int characters, int charactersMax);

    /// <summary>What a value depends on: its tags, the counter of <see cref="Removals"/> from before its load, and its databases.</summary>
    private readonly record struct Origin(Guid[] Tags, long LoadedAt, Guid? Databases);

    /// <summary>Keeps the cache's keys apart from those that the application has in its <see cref="IMemoryCache"/>.</summary>
    private sealed record MemoryKey(string Key);

    private sealed record Request<TState, T>(string Key, TState State,
        Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>> Factory, HybridCacheEntryOptions? Options, Guid[] Tags,
        Guid? Databases);

    private abstract record Entry(Origin Origin);

    /// <summary>A value in memory: the bytes from which each caller gets a copy, or else the instance that all callers share.</summary>
    private sealed record Entry<T>(Origin Origin, T Instance, ReadOnlyMemory<byte> Bytes) : Entry(Origin);
}
