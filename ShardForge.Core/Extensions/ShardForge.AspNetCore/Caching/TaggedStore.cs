using System.Buffers.Binary;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using Microsoft.Extensions.Logging;

namespace ShardForge.AspNetCore.Caching;

/// <summary>A tag, by the hash of its name, with the version that it had before a value was loaded.</summary>
internal readonly record struct TagVersion(Guid Tag, Guid Version);

/// <summary>A cached value, with the id of the databases that it was loaded from, and the local size that its loader gave it.</summary>
internal sealed record TaggedValue(
    ReadOnlyMemory<byte> Bytes, TagVersion[] Tags, Guid Databases, DateTimeOffset ExpiresAt, long? LocalSize = null);

/// <summary>Cached values in the cluster, which one write for each tag invalidates, however many have that tag.</summary>
/// <remarks>
/// <code>
/// {cache}/tag/{tag}                                version:16    a new random one at each removal; a missing key is the empty version
/// {cache}/value/{databases}/{application}/{key}    format:1 expiry:8 count:4 (tag:16 version:16)* bytes
/// </code>
/// A value is valid while all its tags have the versions that it was stored with. Those are read before the value is loaded, so a removal
/// during the load invalidates it too, and no clocks are compared. A version outlives every value, so that the empty version cannot return
/// for a value that had it.
/// <para>The last two tags of a value are its id of the databases, and its local size (-1 for none). Nobody removes those, so a copy of
/// version 0.7 finds the empty version for each, and serves the value. Its own values lack them, and count as missing here.</para>
/// <para>Programs and tenants have their own values but share tags. A worker can so evict for a service, whichever databases each has, and
/// never answers with the service's value.</para>
/// </remarks>
internal sealed partial class TaggedStore(SharedKeys keys, string cache)
{
    private const byte Format = 1;
    private const int CountAt = 1 + sizeof(long), HeaderBytes = CountAt + sizeof(int), IdBytes = 16, TagBytes = 2 * IdBytes;

    private static readonly TimeSpan s_lifetimeMax = TimeSpan.FromDays(1), s_versionLifetime = 2 * s_lifetimeMax;

    public string TagsPath { get; } = $"{cache}/tag/";

    public string ValuesPath { get; } = $"{cache}/value/{keys.Databases}/{keys.Application}/";

    public static TimeSpan Clamp(TimeSpan lifetime) =>
        TimeSpan.FromTicks(Math.Clamp(lifetime.Ticks, TimeSpan.TicksPerMillisecond, s_lifetimeMax.Ticks));

    public static byte[] Encode(TaggedValue value)
    {
        byte[] size = new byte[IdBytes];
        BinaryPrimitives.WriteInt64LittleEndian(size, value.LocalSize ?? -1);
        TagVersion[] tags = [.. value.Tags, new(value.Databases, Guid.Empty), new(new Guid(size), Guid.Empty)];
        byte[] stored = [Format, .. new byte[HeaderBytes - 1], .. MemoryMarshal.AsBytes(tags.AsSpan()), .. value.Bytes.Span];
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(1), value.ExpiresAt.UtcTicks);
        BinaryPrimitives.WriteInt32LittleEndian(stored.AsSpan(CountAt), tags.Length);
        return stored;
    }

    public static Guid Hash(string text) => new(SHA256.HashData(MemoryMarshal.AsBytes(text.AsSpan())).AsSpan(0, IdBytes));

    /// <summary>Returns the hash that a key of the cluster ends with.</summary>
    public static Guid HashIn(byte[] key) => Guid.Parse(key.AsSpan()[^(2 * IdBytes)..]);

    /// <returns>Null if the value is missing, invalid or of other databases.</returns>
    public async Task<TaggedValue?> GetAsync(string key, Guid databases, CancellationToken cancellationToken)
    {
        if (await keys.GetAsync(KeyOfValue(Hash(key)), cancellationToken).ConfigureAwait(false) is not [Format, ..] stored)
            return null;
        int end = HeaderBytes + (BinaryPrimitives.ReadInt32LittleEndian(stored.AsSpan(CountAt)) * TagBytes);
        if (MemoryMarshal.Cast<byte, TagVersion>(stored.AsSpan(HeaderBytes..end)).ToArray() is not [.. var tags, var origin, _]
            || origin.Tag != databases)
        {
            return null;
        }

        TagVersion[] present = await ReadAsync(Array.ConvertAll(tags, static each => each.Tag), at: null, cancellationToken)
            .ConfigureAwait(false);
        DateTimeOffset expiresAt = new(BinaryPrimitives.ReadInt64LittleEndian(stored.AsSpan(1)), TimeSpan.Zero);
        long size = BinaryPrimitives.ReadInt64LittleEndian(stored.AsSpan(end - TagBytes));
        return present.AsSpan().SequenceEqual(tags)
            ? new TaggedValue(stored.AsMemory(end), tags, databases, expiresAt, size < 0 ? null : size) : null;
    }

    /// <summary>Reads the versions of tags, now or at an earlier time.</summary>
    public async Task<TagVersion[]> ReadAsync(Guid[] tags, Timestamp? at, CancellationToken cancellationToken)
    {
        byte[]?[] versions = await keys.GetManyAsync(Array.ConvertAll(tags, KeyOfTag), at, cancellationToken).ConfigureAwait(false);
        return [.. tags.Zip(versions, static (tag, version) => new TagVersion(tag, version is null ? Guid.Empty : new Guid(version)))];
    }

    public WriteBatch PutValue(WriteBatch batch, string key, TaggedValue value) =>
        batch.Put(KeyOfValue(Hash(key)), Encode(value), Clamp(value.ExpiresAt - keys.Time.GetUtcNow()));

    public WriteBatch PutVersion(WriteBatch batch, TagVersion tag) =>
        batch.Put(KeyOfTag(tag.Tag), tag.Version.ToByteArray(), s_versionLifetime);

    public void ReportBypass(Exception error) => LogBypassed(keys.Logger, cache, error);

    public byte[] KeyOfValue(Guid key) => keys.KeyOf($"{ValuesPath}{key:N}");

    private ReadOnlyMemory<byte> KeyOfTag(Guid tag) => keys.KeyOf($"{TagsPath}{tag:N}");

    [LoggerMessage(13003, LogLevel.Warning, "The cluster has failed a call of {Cache}, so a value is not shared with the other copies")]
    private static partial void LogBypassed(ILogger logger, string cache, Exception error);
}
