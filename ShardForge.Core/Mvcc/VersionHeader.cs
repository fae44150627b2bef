using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace ShardForge.Mvcc;

/// <summary>The header that precedes the user's bytes in the stored value of every version.</summary>
/// <remarks><code>
/// version | flags 1 | expiry 8 if HasExpiry | operation id 16 if HasOperation | value, or a reference to it if IsReference |
///   flags   bit 0 IsDeleted: a tombstone, nothing follows the header
///           bit 1 HasExpiry: from this timestamp on the version reads as deleted (R27)
///           bit 2 HasOperation: the request or transaction that wrote it (R15, R22)
///           bit 3 IsReference: the value lies elsewhere; reserved for large values, this build refuses it
///           bits 4-7 must be 0
/// </code>
/// Little-endian. This is format version 1; a newer format must set a bit that this build refuses.
/// </remarks>
internal readonly record struct VersionHeader
{
    private const byte DeletedFlag = 1, ExpiryFlag = 2, OperationFlag = 4, ReferenceFlag = 8, KnownFlags = DeletedFlag | ExpiryFlag | OperationFlag;

    /// <summary>The complete header of a value with no expiry and no operation id.</summary>
    public const byte Bare = 0;

    /// <summary>Longest header.</summary>
    public const int BytesMax = 1 + sizeof(ulong) + OperationId.Bytes;

    /// <summary>Whether the version is a tombstone.</summary>
    public bool IsDeleted { get; init; }

    /// <summary>The timestamp from which the version reads as deleted, or zero if it never expires.</summary>
    public Timestamp Expiry { get; init; }

    /// <summary>The request or transaction that wrote the version, or none if that was not recorded.</summary>
    public OperationId Operation { get; init; }

    /// <summary>Whether a version deletes its key, without reading the rest of its header.</summary>
    public static bool IsTombstone(ReadOnlySpan<byte> version) => !version.IsEmpty && (version[0] & DeletedFlag) != 0;

    /// <summary>Whether a version has an expiry, without reading the rest of its header.</summary>
    public static bool HasExpiry(ReadOnlySpan<byte> version) => !version.IsEmpty && (version[0] & ExpiryFlag) != 0;

    /// <summary>
    /// Whether a version has the most common header, which needs no parsing: complete, not a tombstone, and without an expiry.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool IsPlain(ReadOnlySpan<byte> version, out int headerBytes)
    {
        headerBytes = version is [Bare, ..] ? 1 : 1 + OperationId.Bytes;
        return version.Length >= headerBytes && version[0] is OperationFlag or Bare;
    }

    /// <summary>Returns the expiry of a value, or zero if it never expires.</summary>
    /// <param name="commit">The commit timestamp.</param>
    /// <param name="lifeMilliseconds">The time to live, or 0 for no expiry.</param>
    public static Timestamp ExpiryAfter(Timestamp commit, long lifeMilliseconds) =>
        lifeMilliseconds == 0 ? default : new(commit.Value + ((ulong)lifeMilliseconds << Timestamp.CounterBits));

    /// <summary>Whether the key has a value as of a timestamp at or above the version's (R27).</summary>
    public bool IsPresentAt(Timestamp readAt) => !IsDeleted && (Expiry.IsZero || readAt < Expiry);

    public int Bytes => 1 + (Expiry.IsZero ? 0 : sizeof(ulong)) + (Operation.IsNone ? 0 : OperationId.Bytes);

    /// <returns>Bytes written.</returns>
    public int Write(Span<byte> target)
    {
        target[0] = (byte)((IsDeleted ? DeletedFlag : 0) | (Expiry.IsZero ? 0 : ExpiryFlag) | (Operation.IsNone ? 0 : OperationFlag));
        int at = 1;
        if (!Expiry.IsZero)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(target[at..], Expiry.Value);
            at += sizeof(ulong);
        }

        if (!Operation.IsNone)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(target[at..], Operation.High);
            BinaryPrimitives.WriteUInt64LittleEndian(target[(at + 8)..], Operation.Low);
            at += OperationId.Bytes;
        }

        Invariant.Check(Read(target[..at], out int readBytes) == this && readBytes == at);
        return at;
    }

    /// <summary>
    /// Reads a header. The engine has verified its checksums, so an invalid header comes from a newer build or from a bug.
    /// </summary>
    /// <exception cref="InvalidDataException">Unknown flags, or the bytes end inside the header.</exception>
    public static VersionHeader Read(ReadOnlySpan<byte> version, out int headerBytes)
    {
        if (version.IsEmpty)
            throw new InvalidDataException("A stored version is corrupt: it has no header.");
        byte flags = version[0];
        if ((flags & ~KnownFlags) != 0)
            throw new InvalidDataException(
                $"Cannot read a version with flags 0x{flags:X2}; this build knows "
                + $"0x{KnownFlags:X2}{((flags & ReferenceFlag) != 0 ? " and no values kept apart" : "")}.");
        headerBytes = 1 + ((flags & ExpiryFlag) != 0 ? sizeof(ulong) : 0) + ((flags & OperationFlag) != 0 ? OperationId.Bytes : 0);
        if (version.Length < headerBytes)
            throw new InvalidDataException($"A corrupt version of {version.Length} bytes ends inside its header of {headerBytes} bytes.");
        int at = 1;
        Timestamp expiry = default;
        if ((flags & ExpiryFlag) != 0)
        {
            expiry = new(BinaryPrimitives.ReadUInt64LittleEndian(version[at..]));
            at += sizeof(ulong);
        }

        OperationId operation = default;
        if ((flags & OperationFlag) != 0)
            operation = new(
                BinaryPrimitives.ReadUInt64LittleEndian(version[at..]), BinaryPrimitives.ReadUInt64LittleEndian(version[(at + 8)..]));
        return new VersionHeader { IsDeleted = (flags & DeletedFlag) != 0, Expiry = expiry, Operation = operation };
    }
}
