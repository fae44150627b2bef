using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>A version as a shard sends it to a backup: its commit timestamp, its expiry and whether it is a tombstone.</summary>
/// <remarks><code>version | commit 8 | expiry 8, zero: never | deleted 1 | value |          little-endian</code></remarks>
internal readonly record struct StoredVersion
{
    public const int HeaderBytes = 8 + 8 + 1;

    public Timestamp Commit { get; init; }

    /// <summary>When the value expires, or zero if it never does.</summary>
    public Timestamp Expiry { get; init; }

    public bool IsDeleted { get; init; }

    public byte[] Encode(ReadOnlySpan<byte> value)
    {
        byte[] encoded = new byte[HeaderBytes + value.Length];
        BinaryPrimitives.WriteUInt64LittleEndian(encoded, Commit.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(encoded.AsSpan(8), Expiry.Value);
        encoded[16] = IsDeleted ? (byte)1 : (byte)0;
        value.CopyTo(encoded.AsSpan(HeaderBytes));
        Invariant.Check(Decode(encoded, out _) == this);
        return encoded;
    }

    /// <exception cref="InvalidDataException">The bytes were not written by <see cref="Encode"/>.</exception>
    public static StoredVersion Decode(ReadOnlyMemory<byte> encoded, out ReadOnlyMemory<byte> value)
    {
        ReadOnlySpan<byte> bytes = encoded.Span;
        if (bytes.Length < HeaderBytes || bytes[16] > 1 || (bytes[16] == 1 && bytes.Length > HeaderBytes))
            throw new InvalidDataException($"Invalid version of {bytes.Length} bytes in a backup scan: its header is corrupt.");
        value = encoded[HeaderBytes..];
        return new()
        {
            Commit = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes)),
            Expiry = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[8..])),
            IsDeleted = bytes[16] == 1,
        };
    }
}
