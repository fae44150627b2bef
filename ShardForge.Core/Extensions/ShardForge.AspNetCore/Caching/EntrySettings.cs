using Microsoft.Extensions.Caching.Hybrid;

namespace ShardForge.AspNetCore.Caching;

/// <summary>The options of a call of <see cref="HybridCache"/>, with the defaults filled in as .NET's implementation does it.</summary>
internal readonly record struct EntrySettings(
    HybridCacheEntryFlags Flags, TimeSpan Expiration, TimeSpan LocalExpiration, long? LocalSize)
{
    private static readonly TimeSpan s_expiration = TimeSpan.FromMinutes(5), s_expirationMax = TimeSpan.FromDays(36_500);

    public static EntrySettings Default { get; } = new(HybridCacheEntryFlags.None, s_expiration, s_expiration, LocalSize: null);

    /// <summary>Whether all of the given flags are set.</summary>
    public bool Has(HybridCacheEntryFlags flags) => (Flags & flags) == flags;

    public EntrySettings With(HybridCacheEntryOptions? options) =>
        options is null ? this : With(options.Flags, options.Expiration, options.LocalCacheExpiration, options.LocalSize);

    public EntrySettings With(HybridCacheEntryContext context) =>
        With(context.Flags, context.Expiration, context.LocalCacheExpiration, context.LocalSize);

    // The local expiration is limited by the overall one of the same options, and not by that of the defaults.
    private EntrySettings With(HybridCacheEntryFlags? flags, TimeSpan? overall, TimeSpan? local, long? localSize)
    {
        if (localSize < 0)
            throw new ArgumentException($"LocalSize is {localSize}, and must not be negative.", nameof(localSize));
        TimeSpan? inMemory = local is null || overall < local ? overall : local;
        return new(flags ?? Flags, Clamp(overall ?? Expiration), Clamp(inMemory ?? LocalExpiration), localSize ?? LocalSize);

        static TimeSpan Clamp(TimeSpan time) => TimeSpan.FromTicks(Math.Clamp(time.Ticks, 0, s_expirationMax.Ticks));
    }
}
