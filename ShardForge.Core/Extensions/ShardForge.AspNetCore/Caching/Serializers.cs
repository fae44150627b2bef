using System.Buffers;
using System.Collections.Concurrent;
using System.ComponentModel;
using System.Reflection;
using System.Runtime.CompilerServices;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Turns values into bytes with the serializers that the application has registered. Thread-safe.</summary>
/// <remarks>The first byte tells null from an empty text, which the serializers of strings and arrays cannot.</remarks>
internal sealed class Serializers(IServiceProvider services)
{
    public const int MarkerBytes = 1;

    private readonly ConcurrentDictionary<Type, object> _byType = new();

    /// <summary>Whether all callers can have one instance, by the rule of .NET's implementation. Otherwise each gets a copy.</summary>
    public static bool IsImmutable<T>() => Traits<T>.IsImmutable;

    public byte[] Serialize<T>(T value)
    {
        if (value is null)
            return [0];
        ArrayBufferWriter<byte> writer = new();
        Of<T>().Serialize(value, writer);
        return [1, .. writer.WrittenSpan];
    }

    public T Deserialize<T>(ReadOnlyMemory<byte> bytes) =>
        bytes.Span[0] == 0 ? default! : Of<T>().Deserialize(new ReadOnlySequence<byte>(bytes[MarkerBytes..]));

    private IHybridCacheSerializer<T> Of<T>() => (IHybridCacheSerializer<T>)_byType.GetOrAdd(typeof(T),
        static (type, services) => services.GetService<IHybridCacheSerializer<T>>()
            ?? services.GetServices<IHybridCacheSerializerFactory>().Reverse()
                .Select(static factory => factory.TryCreateSerializer(out IHybridCacheSerializer<T>? made) ? made : null)
                .FirstOrDefault(static made => made is not null)
            ?? throw new InvalidOperationException($"HybridCache has no serializer for {type}. Add one with AddSerializer."),
        services);

    private static class Traits<T>
    {
        public static bool IsImmutable { get; } = typeof(T) == typeof(string) || !RuntimeHelpers.IsReferenceOrContainsReferences<T>()
            || ((Nullable.GetUnderlyingType(typeof(T)) ?? typeof(T)) is { IsSealed: true } type
                && type.GetCustomAttribute<ImmutableObjectAttribute>() is { Immutable: true });
    }
}
