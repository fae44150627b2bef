using System.Buffers;
using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>One staged write of a key: a value or a delete, with the row lock that it stands for (R84).</summary>
/// <remarks><code>
/// stored  | flags 1 | lock level 1 | life 8 if HasLife | value |        flags: bit 0 IsDelete, bit 1 HasLife; little-endian
/// sent    | sequence number 8 | length 4 | stored |
/// </code></remarks>
/// <param name="Sequence">Orders the transaction's writes of one key. In the engine it is part of the key.</param>
/// <param name="Stored">The stored form.</param>
internal readonly record struct StagedWrite(ulong Sequence, ReadOnlyMemory<byte> Stored)
{
    private const byte DeleteFlag = 1, LifeFlag = 2;
    private const int SentHeadBytes = 12;

    /// <summary>A write of an empty value.</summary>
    public static StagedWrite Empty { get; } = new(0, new byte[2]);

    public bool IsDelete => (Stored.Span[0] & DeleteFlag) != 0;

    /// <summary>The encoded row lock level, which is zero for a key that is derived from a row and has no lock of its own.</summary>
    public byte Level => Stored.Span[1];

    public long LifeMilliseconds => HasLife ? BinaryPrimitives.ReadInt64LittleEndian(Stored.Span[2..]) : 0;

    public ReadOnlyMemory<byte> Value => Stored[(HasLife ? 10 : 2)..];

    private bool HasLife => (Stored.Span[0] & LifeFlag) != 0;

    /// <summary>Appends the sent form of a write. A null value is a delete.</summary>
    public static void Append(ArrayBufferWriter<byte> target, ulong sequence, byte level, byte[]? value, long lifeMilliseconds)
    {
        int headBytes = lifeMilliseconds == 0 ? 2 : 10, storedBytes = headBytes + (value?.Length ?? 0);
        Span<byte> stored = WriteHead(target.GetSpan(SentHeadBytes + storedBytes), sequence, storedBytes);
        (stored[0], stored[1]) = ((byte)((value is null ? DeleteFlag : 0) | (lifeMilliseconds == 0 ? 0 : LifeFlag)), level);
        if (lifeMilliseconds != 0)
            BinaryPrimitives.WriteInt64LittleEndian(stored[2..], lifeMilliseconds);
        value.AsSpan().CopyTo(stored[headBytes..]);
        target.Advance(SentHeadBytes + storedBytes);
    }

    /// <summary>Returns the sent form.</summary>
    public byte[] Encode()
    {
        byte[] sent = new byte[SentHeadBytes + Stored.Length];
        Stored.Span.CopyTo(WriteHead(sent, Sequence, Stored.Length));
        return sent;
    }

    /// <summary>Reads the sent form of a write, and advances past it.</summary>
    /// <exception cref="InvalidDataException">The bytes are not a valid write.</exception>
    public static StagedWrite Take(ref ReadOnlyMemory<byte> sent)
    {
        int length = sent.Length < SentHeadBytes ? -1 : BinaryPrimitives.ReadInt32LittleEndian(sent.Span[8..]);
        if (length < 0 || length > sent.Length - SentHeadBytes)
            throw new InvalidDataException($"A staged write is cut off after {sent.Length} bytes.");
        StagedWrite write = Of(BinaryPrimitives.ReadUInt64LittleEndian(sent.Span), sent.Slice(SentHeadBytes, length));
        sent = sent[(SentHeadBytes + length)..];
        return write;
    }

    /// <summary>Reads the sent form of a single write.</summary>
    public static StagedWrite Decode(ReadOnlyMemory<byte> sent) => Take(ref sent);

    /// <exception cref="InvalidDataException">The bytes are not the stored form of a write.</exception>
    public static StagedWrite Of(ulong sequence, ReadOnlyMemory<byte> stored) =>
        stored.Span is [<= DeleteFlag, _, ..] or [LifeFlag, _, _, _, _, _, _, _, _, _, ..] ? new(sequence, stored)
            : throw new InvalidDataException($"A staged write of {stored.Length} bytes has an invalid header.");

    private static Span<byte> WriteHead(Span<byte> target, ulong sequence, int storedBytes)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(target, sequence);
        BinaryPrimitives.WriteInt32LittleEndian(target[8..], storedBytes);
        return target[SentHeadBytes..];
    }
}
