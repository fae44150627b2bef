using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>
/// The kinds of record stored under a user key and an operation id. The numbers are part of the key and must never change.
/// </summary>
internal enum OperationRecordKind : byte
{
    None = 0,

    /// <summary>A rollback mark: a late prewrite of the transaction at this key must fail (R17).</summary>
    Mark = 1,

    /// <summary>The transaction's decision, at its primary key (R15).</summary>
    Decision = 2,

    /// <summary>The result of a request that left no version from which a retry could learn the outcome (R22).</summary>
    Result = 3,
}

/// <summary>
/// The stored value of a rollback mark, transaction decision or request result. Records are kept for the horizon, which is at least ten
/// minutes (R18).
/// </summary>
/// <remarks><code>
/// operation | version 1 | flags 1 | timestamp 8 | written 8 | others count varint, (length varint, key)... if HasOthers |      little-endian
///   flags      bit 0 IsCommitted, bit 1 HasOthers; bits 2-7 must be 0
///   timestamp  the commit timestamp; 0 for an abort or a mark
///   written    an oracle timestamp of when it was written: the horizon is counted from it
///   others     in a commit decision, the secondary keys; the record is kept until their locks are resolved (R18)
/// </code>
/// Versions of the format: 1 (this one).
/// </remarks>
internal readonly record struct OperationRecord(bool IsCommitted, Timestamp Timestamp, Timestamp Written)
{
    /// <summary>The encoded length without the secondary keys.</summary>
    public const int Bytes = 18;

    private const byte Version = 1, CommittedFlag = 1, OthersFlag = 2;

    public void Write(Span<byte> target)
    {
        target[0] = Version;
        target[1] = IsCommitted ? CommittedFlag : (byte)0;
        BinaryPrimitives.WriteUInt64LittleEndian(target[2..], Timestamp.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[10..], Written.Value);
    }

    /// <summary>Returns the encoded length including the secondary keys, which are given as an encoded <see cref="KeyList"/>.</summary>
    public static int BytesWith(ReadOnlySpan<byte> others) => Bytes + (others.SequenceEqual(KeyList.None) ? 0 : others.Length);

    /// <summary>Writes the record and the transaction's secondary keys into exactly <see cref="BytesWith"/> bytes.</summary>
    public void WriteWith(Span<byte> target, ReadOnlySpan<byte> others)
    {
        Invariant.Check(target.Length == BytesWith(others));
        Write(target);
        if (target.Length == Bytes)
            return;
        Invariant.Check(IsCommitted);
        target[1] |= OthersFlag;
        others.CopyTo(target[Bytes..]);
    }

    /// <exception cref="InvalidDataException">The bytes are not a valid operation record.</exception>
    public static OperationRecord Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < Bytes || bytes[0] != Version || (bytes[1] & ~(CommittedFlag | OthersFlag)) != 0
            || (bytes.Length > Bytes) != ((bytes[1] & OthersFlag) != 0))
            throw new InvalidDataException(
                $"Invalid operation record of {bytes.Length} bytes and version {(bytes.IsEmpty ? 0 : bytes[0])}; this build reads {Bytes} "
                + $"bytes of version {Version}.");
        return new(
            (bytes[1] & CommittedFlag) != 0, new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[2..])),
            new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[10..])));
    }

    /// <summary>Decodes the secondary keys from a decision record.</summary>
    /// <exception cref="InvalidDataException">The bytes are not a valid operation record.</exception>
    public static byte[][] ReadOthers(ReadOnlySpan<byte> bytes)
    {
        _ = Read(bytes);
        if (bytes.Length == Bytes)
            return [];
        ReadOnlySpan<byte> rest = bytes[Bytes..];
        byte[][] others = KeyList.Split(KeyList.Take(ref rest));
        if (others.Length == 0)
            throw new InvalidDataException("An operation record is corrupt: it has an empty list of keys.");
        return rest.IsEmpty ? others : throw new InvalidDataException($"Corrupt operation record: {rest.Length} bytes too many.");
    }
}
