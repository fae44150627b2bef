using System.Buffers;
using System.Collections.Concurrent;
using System.ComponentModel;
using System.Reflection;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace ShardForge.AspNetCore.Caching;

/// <summary>A <see cref="HybridCache"/> with values in memory and in the cluster, which hears of the removals of all copies.</summary>
/// <remarks>
/// .NET's own implementation reads the removal time of a tag once and keeps it, so no <c>IDistributedCache</c> can tell it of another
/// copy's removal. Here every value has two more tags, its own key and <c>*</c>, so each kind of removal is a new version of a tag.
/// </remarks>
internal sealed partial class ClusterHybridCache : HybridCache, IAsyncDisposable, IDisposable
{
    private static readonly TimeSpan s_defaultExpiration = TimeSpan.FromMinutes(5), s_openPatience = TimeSpan.FromSeconds(1);
    private static readonly Guid s_all = TagOf("*");

    private readonly SharedKeys _keys;
    private readonly IServiceProvider _services;
    private readonly IMemoryCache _memory;
    private readonly HybridCacheOptions _options;
    private readonly TaggedStore _store;
    private readonly Subscription _feed;
    private readonly Removals _removals = new();
    private readonly ConcurrentDictionary<Type, object> _serializers = new();
    private readonly ConcurrentDictionary<(string Key, HybridCacheEntryFlags Flags), TaskCompletionSource<Entry?>> _loads = new();

    // The versions that this copy is writing or has written, and that the feed has yet to deliver.
    private readonly ConcurrentDictionary<Guid, bool> _ownVersions = new();

    public ClusterHybridCache(SharedKeys keys, IServiceProvider services, IMemoryCache memory, IOptions<HybridCacheOptions> options)
    {
        (_keys, _services, _memory, _options, _store) = (keys, services, memory, options.Value, new TaggedStore(keys, "hybrid-cache"));
        _feed = new Subscription(keys, _store.TagsPath, Hear, () =>
        {
            _ownVersions.Clear();
            _removals.Add(s_all);
        });
    }

    public override ValueTask<T> GetOrCreateAsync<TState, T>(string key, TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default) => GetOrCreateAsync(key, (State: state, Factory: factory),
            static (call, _, token) => call.Factory(call.State, token), options, tags, cancellationToken);

    public override async ValueTask<T> GetOrCreateAsync<TState, T>(string key, TState state,
        Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        HybridCacheEntryFlags flags = FlagsOf(options?.Flags);
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (!flags.HasFlag(HybridCacheEntryFlags.DisableLocalCacheRead) && _feed.IsCurrent
                && _memory.TryGetValue(new MemoryKey(key), out Entry? kept) && !_removals.HasAnySince(kept!.LoadedAt, kept.Tags))
            {
                return Read<T>(kept);
            }

            // Concurrent callers share one load (stampede protection). If its caller cancels, the next one loads with its own token.
            long askedAt = _removals.Now;
            TaskCompletionSource<Entry?> own = new(TaskCreationOptions.RunContinuationsAsynchronously);
            TaskCompletionSource<Entry?> load = _loads.GetOrAdd((key, flags), own);
            if (load == own)
                return await LeadAsync(key, state, factory, new HybridCacheEntryContext(options), tags, own, cancellationToken)
                    .ConfigureAwait(false);

            // A load that began before a removal must not answer a call that began after it.
            if (await load.Task.WaitAsync(cancellationToken).ConfigureAwait(false) is { } shared
                && (shared.LoadedAt >= askedAt || !_removals.HasAnySince(shared.LoadedAt, shared.Tags)))
            {
                return Read<T>(shared);
            }
        }
    }

    public override async ValueTask SetAsync<T>(string key, T value, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        await OpenFeedAsync(cancellationToken).ConfigureAwait(false);
        HybridCacheEntryContext context = new(options);
        Guid[] all = TagsOf(key, tags);
        byte[] bytes = Serialize(value);
        bool fits = Fits(key, bytes);
        long before = _removals.Now;
        TagVersion version = new(all[0], Guid.NewGuid());
        WriteBatch batch = new();
        if (fits && !FlagsOf(context.Flags).HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite))
        {
            TagVersion[] others = await _store.ReadAsync(all[1..], at: null, cancellationToken).ConfigureAwait(false);
            _store.PutValue(batch, key, bytes, [version, .. others], ExpirationOf(context));
        }

        // The value stays in memory unless somebody else has removed or set it meanwhile.
        await WriteVersionsAsync(batch, [version], cancellationToken).ConfigureAwait(false);
        if (_removals.Replace(version.Tag, before, all) is { } setAt && fits)
            Keep(key, new Entry(bytes, all, setAt), context, ExpirationOf(context));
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

    private static Guid TagOfKey(string key) => TaggedStore.Hash($"key {key}");

    private static Guid[] TagsOf(string key, IEnumerable<string>? tags) =>
        [TagOfKey(key), .. (tags ?? []).Select(TagOf).Prepend(s_all).Distinct()];

    /// <summary>Loads a value, and passes it to the callers that wait. They get null if they have to load for themselves.</summary>
    private async Task<T> LeadAsync<TState, T>(string key, TState state,
        Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>> factory, HybridCacheEntryContext context,
        IEnumerable<string>? tags, TaskCompletionSource<Entry?> load, CancellationToken cancellationToken)
    {
        HybridCacheEntryFlags flags = FlagsOf(context.Flags);
        Entry? entry = null;
        try
        {
            await OpenFeedAsync(cancellationToken).ConfigureAwait(false);
            long begunAt = _removals.Now;
            Guid[] all = TagsOf(key, tags);
            (TaggedValue? stored, TagVersion[]? versions) = await ReadClusterAsync(key, all, flags, cancellationToken)
                .ConfigureAwait(false);
            if (stored is not null)
            {
                entry = new Entry(stored.Bytes, Array.ConvertAll(stored.Tags, static each => each.Tag), begunAt);
                Keep(key, entry, context, stored.ExpiresAt - _keys.Time.GetUtcNow());
                return Read<T>(entry);
            }

            if (flags.HasFlag(HybridCacheEntryFlags.DisableUnderlyingData))
                return default!;
            T value = await factory(state, context, cancellationToken).ConfigureAwait(false);
            entry = new Entry(Serialize(value), all, begunAt);
            if (Fits(key, entry.Bytes))
            {
                Keep(key, entry, context, ExpirationOf(context));
                if (versions is not null && !FlagsOf(context.Flags).HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite))
                    await ShareAsync(key, entry, versions, ExpirationOf(context), cancellationToken).ConfigureAwait(false);
            }

            return value;
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested)
        {
            // There may be no other caller to observe it.
            load.SetException(error);
            _ = load.Task.Exception;
            throw;
        }
        finally
        {
            _loads.TryRemove((key, flags), out _);
            load.TrySetResult(entry);
        }
    }

    /// <returns>The value, or else the versions to store a new one with. Without a cluster there is neither.</returns>
    private async Task<(TaggedValue?, TagVersion[]?)> ReadClusterAsync(
        string key, Guid[] tags, HybridCacheEntryFlags flags, CancellationToken cancellationToken)
    {
        try
        {
            if (!flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheRead)
                && await _store.GetAsync(key, cancellationToken).ConfigureAwait(false) is { } stored)
            {
                return (stored, null);
            }

            return (flags & (HybridCacheEntryFlags.DisableDistributedCacheWrite | HybridCacheEntryFlags.DisableUnderlyingData))
                != HybridCacheEntryFlags.None
                ? default : (null, await _store.ReadAsync(tags, at: null, cancellationToken).ConfigureAwait(false));
        }
        catch (ShardForgeException error)
        {
            _store.ReportBypass(error);
            return default;
        }
    }

    private async Task ShareAsync(string key, Entry entry, TagVersion[] versions, TimeSpan lifetime, CancellationToken cancellationToken)
    {
        try
        {
            await _keys.WriteAsync(_store.PutValue(new WriteBatch(), key, entry.Bytes.Span, versions, lifetime), cancellationToken)
                .ConfigureAwait(false);
        }
        catch (ShardForgeException error)
        {
            _store.ReportBypass(error);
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
            _removals.Add(TaggedStore.TagOf(key));
    }

    // Whatever is loaded before the feed opens is dropped from memory then.
    private async Task OpenFeedAsync(CancellationToken cancellationToken) =>
        await _feed.OpenAsync().WaitAsync(s_openPatience, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private void Keep(string key, Entry entry, HybridCacheEntryContext context, TimeSpan left)
    {
        HybridCacheEntryOptions? defaults = _options.DefaultEntryOptions;
        TimeSpan wanted = context.LocalCacheExpiration ?? context.Expiration ?? defaults?.LocalCacheExpiration ?? left;
        TimeSpan lifetime = wanted < left ? wanted : left;
        if (lifetime <= TimeSpan.Zero || FlagsOf(context.Flags).HasFlag(HybridCacheEntryFlags.DisableLocalCacheWrite))
            return;
        _memory.Set(new MemoryKey(key), entry, new MemoryCacheEntryOptions
        {
            AbsoluteExpirationRelativeToNow = lifetime,
            Size = context.LocalSize ?? defaults?.LocalSize ?? entry.Bytes.Length,
        });
    }

    private bool Fits(string key, ReadOnlyMemory<byte> bytes)
    {
        bool fits = key.Length <= _options.MaximumKeyLength && bytes.Length <= _options.MaximumPayloadBytes;
        if (!fits)
            LogTooLarge(_keys.Logger, bytes.Length, key.Length, _options.MaximumPayloadBytes, _options.MaximumKeyLength);
        return fits;
    }

    private HybridCacheEntryFlags FlagsOf(HybridCacheEntryFlags? given) =>
        given ?? _options.DefaultEntryOptions?.Flags ?? HybridCacheEntryFlags.None;

    private TimeSpan ExpirationOf(HybridCacheEntryContext context) =>
        context.Expiration ?? _options.DefaultEntryOptions?.Expiration ?? s_defaultExpiration;

    // The first byte tells null from an empty text, which the serializers of strings and arrays cannot.
    private byte[] Serialize<T>(T value)
    {
        if (value is null)
            return [0];
        ArrayBufferWriter<byte> writer = new();
        SerializerOf<T>().Serialize(value, writer);
        return [1, .. writer.WrittenSpan];
    }

    private T Read<T>(Entry entry)
    {
        if (entry.Instance is T shared)
            return shared;
        T value = entry.Bytes.Span[0] == 0 ? default! : SerializerOf<T>().Deserialize(new ReadOnlySequence<byte>(entry.Bytes[1..]));
        if (Sharing<T>.IsImmutable)
            entry.Instance = value;
        return value;
    }

    private IHybridCacheSerializer<T> SerializerOf<T>() => (IHybridCacheSerializer<T>)_serializers.GetOrAdd(typeof(T),
        static (type, services) => services.GetService<IHybridCacheSerializer<T>>()
            ?? services.GetServices<IHybridCacheSerializerFactory>().Reverse()
                .Select(static factory => factory.TryCreateSerializer(out IHybridCacheSerializer<T>? made) ? made : null)
                .FirstOrDefault(static made => made is not null)
            ?? throw new InvalidOperationException($"HybridCache has no serializer for {type}. Add one with AddSerializer."),
        _services);

    [LoggerMessage(13004, LogLevel.Warning, "A value of {Bytes} bytes with a key of {Characters} characters is not cached. "
        + "MaximumPayloadBytes is {BytesMax}, and MaximumKeyLength is {CharactersMax}")]
    private static partial void LogTooLarge(ILogger logger, int bytes, int characters, long bytesMax, int charactersMax);

    /// <summary>Keeps the cache's keys apart from those that the application has in its <see cref="IMemoryCache"/>.</summary>
    private sealed record MemoryKey(string Key);

    /// <summary>A value in memory, with the counter of <see cref="Removals"/> from before its load.</summary>
    private sealed record Entry(ReadOnlyMemory<byte> Bytes, Guid[] Tags, long LoadedAt)
    {
        public object? Instance { get; set; }
    }

    /// <summary>As in .NET's implementation, callers get one instance only of a type that cannot change.</summary>
    private static class Sharing<T>
    {
        public static bool IsImmutable { get; } = typeof(T) == typeof(string) || typeof(T).IsPrimitive
            || (typeof(T).IsSealed && typeof(T).GetCustomAttribute<ImmutableObjectAttribute>() is { Immutable: true });
    }
}
