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

    /// <summary>Returns the size of the sent form of a write.</summary>
    public static int BytesOf(int valueBytes, long lifeMilliseconds) => SentHeadBytes + (lifeMilliseconds == 0 ? 2 : 10) + valueBytes;

    /// <summary>Writes the sent form of a write, and advances past it. The value of a delete is empty.</summary>
    public static void Write(
        ref Span<byte> target, ulong sequence, byte level, scoped ReadOnlySpan<byte> value, bool isDelete, long lifeMilliseconds)
    {
        int storedBytes = BytesOf(value.Length, lifeMilliseconds) - SentHeadBytes;
        Span<byte> stored = WriteHead(target, sequence, storedBytes);
        (stored[0], stored[1]) = ((byte)((isDelete ? DeleteFlag : 0) | (lifeMilliseconds == 0 ? 0 : LifeFlag)), level);
        if (lifeMilliseconds != 0)
            BinaryPrimitives.WriteInt64LittleEndian(stored[2..], lifeMilliseconds);
        value.CopyTo(stored[(storedBytes - value.Length)..]);
        target = stored[storedBytes..];
    }

    /// <summary>Returns the sent form.</summary>
    public byte[] Encode()
    {
        byte[] sent = new byte[SentHeadBytes + Stored.Length];
        Stored.Span.CopyTo(WriteHead(sent, Sequence, Stored.Length));
        return sent;
    }

    /// <summary>Returns the stored form in the sent form of a write, and advances past it.</summary>
    /// <exception cref="InvalidDataException">The bytes are not a valid write.</exception>
    public static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> sent, out ulong sequence)
    {
        int length = sent.Length < SentHeadBytes ? -1 : BinaryPrimitives.ReadInt32LittleEndian(sent[8..]);
        if (length < 0 || length > sent.Length - SentHeadBytes)
            throw new InvalidDataException($"A staged write is cut off after {sent.Length} bytes.");
        sequence = BinaryPrimitives.ReadUInt64LittleEndian(sent);
        ReadOnlySpan<byte> stored = sent.Slice(SentHeadBytes, length);
        Check(stored);
        sent = sent[(SentHeadBytes + length)..];
        return stored;
    }

    /// <summary>Reads the sent form of a single write.</summary>
    public static StagedWrite Decode(ReadOnlyMemory<byte> sent)
    {
        ReadOnlySpan<byte> rest = sent.Span;
        int length = Take(ref rest, out ulong sequence).Length;
        return new(sequence, sent.Slice(SentHeadBytes, length));
    }

    /// <exception cref="InvalidDataException">The bytes are not the stored form of a write.</exception>
    public static StagedWrite Of(ulong sequence, ReadOnlyMemory<byte> stored)
    {
        Check(stored.Span);
        return new(sequence, stored);
    }

    /// <summary>Returns the value in the stored form of a write.</summary>
    public static ReadOnlySpan<byte> ValueOf(ReadOnlySpan<byte> stored) => stored[(stored[0] == LifeFlag ? 10 : 2)..];

    private static void Check(ReadOnlySpan<byte> stored)
    {
        if (stored is not ([<= DeleteFlag, _, ..] or [LifeFlag, _, _, _, _, _, _, _, _, _, ..]))
            throw new InvalidDataException($"A staged write of {stored.Length} bytes has an invalid header.");
    }

    private static Span<byte> WriteHead(Span<byte> target, ulong sequence, int storedBytes)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(target, sequence);
        BinaryPrimitives.WriteInt32LittleEndian(target[8..], storedBytes);
        return target[SentHeadBytes..];
    }
}
