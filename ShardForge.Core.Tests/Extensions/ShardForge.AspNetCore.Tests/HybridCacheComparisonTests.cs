using System.Collections.Concurrent;
using System.ComponentModel;
using System.Globalization;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Internal;
using ShardForge.Testing;
using static Microsoft.Extensions.Caching.Hybrid.HybridCacheEntryFlags;

namespace ShardForge.Tests.AspNetCore;

/// <summary>Makes the same random calls on three copies of ShardForge's cache and of .NET's own, and compares each outcome.</summary>
/// <remarks>
/// .NET's copies share a second level. They do not hear of each other's removals, so the test repeats each removal on all of them. The
/// values have a part that no serializer keeps, which shows whether an answer is the loaded instance or a copy.
/// </remarks>
public sealed class HybridCacheComparisonTests
{
    private const int Steps = 600, PayloadBytesMax = 1000, KeyLengthMax = 20;

    private static readonly string[] s_keys = ["a", "b", "c", "d", "e", "f", "g", "h", " ", "tab\t", new('k', KeyLengthMax + 1)];
    private static readonly string[][] s_tags = [[], ["red"], ["red", "blue"]];
    private static readonly HybridCacheEntryOptions s_local = new() { Flags = DisableDistributedCache, Expiration = TimeSpan.FromDays(1) };
    private static readonly HybridCacheEntryOptions s_peek = new() { Flags = DisableDistributedCache | DisableUnderlyingData };

    private readonly List<ServiceProvider> _providers = [];
    private ShardForgeTestCluster _cluster = null!;
    private HybridCache[] _ours = [], _theirs = [];
    private HybridCache _bystander = null!;
    private Random _random = null!;

    [TearDown]
    public async Task StopAsync()
    {
        foreach (ServiceProvider provider in _providers)
            await provider.DisposeAsync();
        _providers.Clear();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task Each_call_has_the_outcome_that_it_has_in_dotnet([Range(0, 3)] int round)
    {
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), CultureInfo.InvariantCulture, out int given)
            ? given : Random.Shared.Next();
        _random = new Random(seed + round);
        Clock clock = new();
        HybridCacheEntryOptions? defaults = round == 0 ? null : NextOptions(round == 3 ? DisableDistributedCache : null);
        await StartAsync(clock, defaults);
        List<string> history = [$"SHARDFORGE_SEED={seed}, defaults {Show(defaults)}"];
        for (int step = 0; step < Steps; step++)
        {
            clock.UtcNow += _random.Next(12) == 0 ? TimeSpan.FromMinutes(_random.Next(15)) : TimeSpan.FromMilliseconds(1);
            (int copy, int key) = (_random.Next(3), _random.Next(s_keys.Length));
            string text = $"v{step}{(_random.Next(15) == 0 ? new string('.', 2 * PayloadBytesMax) : "")}";
            Call call = new(copy, key, defaults, $"{clock.UtcNow:T} copy {copy} key {key}");
            (string made, string ours, string theirs) = await ((key % 4) switch
            {
                0 => CallAsync(call, () => text, static value => value),
                1 => CallAsync(call, () => new Frozen(text).Marked(), static value => value?.ToString()),
                2 => CallAsync(call, () => new Note(text).Marked(), static value => value?.Text.Length > 9 ? value.Text : $"{value}"),
                _ => CallAsync(call, () => new Counter(step), static value => value.ToString()),
            });
            history.Add($"{made}: {ours[..Math.Min(ours.Length, 40)]}");
            Assert.That(ours, Is.EqualTo(theirs), () => string.Join('\n', history));
        }
    }

    private static string Show(HybridCacheEntryOptions? options) =>
        options is null ? "none" : $"({options.Flags}; {options.Expiration}; {options.LocalCacheExpiration}; {options.LocalSize})";

    private static async Task<string> OutcomeAsync(Func<Task<string>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception error) when (error is ArgumentException or FormatException)
        {
            return error.GetType().Name;
        }
    }

    private async Task StartAsync(Clock clock, HybridCacheEntryOptions? defaults)
    {
        _cluster = await ShardForgeTestCluster.StartAsync();
        SecondLevel second = new();
        _ours = [.. Enumerable.Range(0, 3).Select(Ours)];
        _theirs = [.. _ours.Select(_ => Build(new ServiceCollection().AddSingleton<IDistributedCache>(second).AddHybridCache(Configure)))];
        _bystander = Ours(0);
        foreach (HybridCache cache in _ours)
        {
            await Copies.UntilAsync(async () =>
            {
                await cache.SetAsync("fence", true, s_local);
                return await cache.GetOrCreateAsync("fence", static _ => ValueTask.FromResult(false), s_peek);
            });
        }

        void Configure(HybridCacheOptions options)
        {
            options.DefaultEntryOptions = defaults;
            (options.MaximumPayloadBytes, options.MaximumKeyLength) = (PayloadBytesMax, KeyLengthMax);
        }

        HybridCache Ours(int node) => Build(new ServiceCollection().AddSingleton(_cluster[node]).AddShardForgeHybridCache(Configure));

        HybridCache Build(IHybridCacheBuilder builder)
        {
            _providers.Add(builder.Services.AddSingleton<TimeProvider>(clock).AddMemoryCache(options => options.Clock = clock)
                .BuildServiceProvider());
            return _providers[^1].GetRequiredService<HybridCache>();
        }
    }

    private HybridCacheEntryFlags? NextFlags() => _random.Next(2) == 0 ? null
        : new[] { DisableLocalCacheRead, DisableLocalCacheWrite, DisableDistributedCacheRead, DisableDistributedCacheWrite }
            .Append(DisableUnderlyingData).Append(DisableCompression)
            .Aggregate(None, (all, flag) => _random.Next(4) == 0 ? all | flag : all);

    private TimeSpan? NextTime() => _random.Next(2) == 0 ? null : TimeSpan.FromMinutes(_random.Next(5, 40));

    private HybridCacheEntryOptions NextOptions(HybridCacheEntryFlags? flags) => new()
    {
        Flags = flags,
        Expiration = NextTime(),
        LocalCacheExpiration = NextTime(),
        LocalSize = _random.Next(4) == 0 ? _random.Next(10) : null,
    };

    private async Task<(string Made, string Ours, string Theirs)> CallAsync<T>(Call call, Func<T> make, Func<T, string?> show)
    {
        (string key, string[] tags) = (s_keys[call.Key], s_tags[call.Key % s_tags.Length]);
        HybridCacheEntryOptions? options = _random.Next(3) == 0 ? null : NextOptions(NextFlags());
        HybridCacheEntryFlags flags = options?.Flags ?? call.Defaults?.Flags ?? None;
        int kind = _random.Next(40);
        if (kind < 3)
        {
            string tag = _random.GetItems<string>(["red", "blue", "*", "unused"], 1)[0];
            await RemoveAsync(cache => kind == 0 ? cache.RemoveByTagAsync(tag) : cache.RemoveAsync(key));
            return ($"{call.Text} remove {(kind == 0 ? tag : "key")}", "", "");
        }

        // .NET's SetAsync stores nothing under DisableUnderlyingData, although its caller has the value at hand.
        if (kind < 8 && !flags.HasFlag(DisableUnderlyingData))
        {
            if (!flags.HasFlag(DisableDistributedCacheWrite))
                await Task.WhenAll(_theirs.Select(cache => cache.RemoveAsync(key).AsTask()));
            await _theirs[call.Copy].SetAsync(key, make(), options, tags);
            await _ours[call.Copy].SetAsync(key, make(), options, tags);
            await HearAsync();
            return ($"{call.Text} set {Show(options)}", "", "");
        }

        HybridCacheEntryOptions? changed = kind is >= 10 and < 15 ? NextOptions(NextFlags() ?? None) : null;
        if (kind == 15)
            options = new HybridCacheEntryOptions { LocalSize = -1 };
        if (kind == 16)
            tags = [_random.Next(2) == 0 ? "*" : " "];
        return ($"{call.Text} get {kind} {Show(options)} {Show(changed)}",
            await OutcomeAsync(() => GetAsync(_ours[call.Copy])), await OutcomeAsync(() => GetAsync(_theirs[call.Copy])));

        async Task<string> GetAsync(HybridCache cache)
        {
            int loads = 0;
            T value = await cache.GetOrCreateAsync(key, make, (load, context, _) =>
            {
                loads++;
                if (changed is not null)
                {
                    (context.Flags, context.LocalSize) = (changed.Flags, changed.LocalSize);
                    (context.Expiration, context.LocalCacheExpiration) = (changed.Expiration, changed.LocalCacheExpiration);
                }

                return kind == 9 ? throw new FormatException() : ValueTask.FromResult(load());
            }, options, tags);
            return $"{loads} loads, {show(value)}";
        }

        async Task RemoveAsync(Func<HybridCache, ValueTask> remove)
        {
            await Task.WhenAll(_theirs.Append(_ours[call.Copy]).Select(cache => remove(cache).AsTask()));
            await HearAsync();
        }
    }

    // Removals arrive in their order, so a copy that has heard a later one has heard all.
    private async Task HearAsync()
    {
        foreach (HybridCache cache in _ours)
            await cache.SetAsync("fence", true, s_local);
        await _bystander.RemoveAsync("fence");
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(2));
        foreach (HybridCache cache in _ours)
        {
            while (await cache.GetOrCreateAsync("fence", static _ => ValueTask.FromResult(false), s_peek))
                await Task.Delay(2, limit.Token);
        }
    }

    private readonly struct Counter(int count)
    {
        public override string ToString() => $"{count}";
    }

    private sealed record Call(int Copy, int Key, HybridCacheEntryOptions? Defaults, string Text);

    [ImmutableObject(true)]
    private sealed record Frozen(string Text)
    {
        private bool _isOriginal;

        public Frozen Marked() => this with { _isOriginal = true };

        public override string ToString() => $"{_isOriginal} {Text}";
    }

    /// <summary>A mutable value. .NET shares the instance of one that exceeds the payload limit, so only its text is compared.</summary>
    private sealed record Note(string Text)
    {
        private bool _isOriginal;

        public Note Marked() => this with { _isOriginal = true };

        public override string ToString() => $"{_isOriginal} {Text}";
    }

    private sealed class Clock : TimeProvider, ISystemClock
    {
        public DateTimeOffset UtcNow { get; set; } = new(2030, 1, 1, 0, 0, 0, TimeSpan.Zero);

        public override DateTimeOffset GetUtcNow() => UtcNow;
    }

    /// <summary>It lets nothing expire, because .NET's payloads have their own expiry.</summary>
    private sealed class SecondLevel : IDistributedCache
    {
        private readonly ConcurrentDictionary<string, byte[]> _values = new(StringComparer.Ordinal);

        public byte[]? Get(string key) => _values.GetValueOrDefault(key)?.ToArray();

        public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => Task.FromResult(Get(key));

        public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => _values[key] = [.. value];

        public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
            Task.FromResult(_values[key] = [.. value]);

        public void Remove(string key) => _values.TryRemove(key, out _);

        public Task RemoveAsync(string key, CancellationToken token = default) => Task.FromResult(_values.TryRemove(key, out _));

        public void Refresh(string key) => throw new NotSupportedException();

        public Task RefreshAsync(string key, CancellationToken token = default) => throw new NotSupportedException();
    }
}
