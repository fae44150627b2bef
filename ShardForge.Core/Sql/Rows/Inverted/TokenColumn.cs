using System.Buffers;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>A key column of an inverted index, and the form of its tokens in keys, which is stored and must never change.</summary>
/// <remarks><code>
/// token   | position of the column 1 | at most 128 bytes, in which 00, 01 and 02 follow a 02 | 01 |
/// </code>
/// The form keeps the order of the bytes. Longer tokens are cut, so a search for one also finds the others with the same start.
/// </remarks>
internal sealed record TokenColumn(int Position, SqlType Type, IndexTokenizer Tokenizer)
{
    public const int BytesMax = 128;

    private const byte End = 1, Escape = 2;

    public void Write(IBufferWriter<byte> target, ReadOnlySpan<byte> token)
    {
        token = token[..Math.Min(token.Length, BytesMax)];
        Span<byte> bytes = target.GetSpan((2 * token.Length) + 2);
        int length = 0;
        bytes[length++] = (byte)Position;
        foreach (byte each in token)
        {
            if (each <= Escape)
                bytes[length++] = Escape;
            bytes[length++] = each;
        }

        bytes[length++] = End;
        target.Advance(length);
    }

    /// <summary>Returns the length of the token with which the bytes start.</summary>
    public static int LengthOf(ReadOnlySpan<byte> bytes)
    {
        for (int i = 1; i < bytes.Length; i += bytes[i] == Escape ? 2 : 1)
        {
            if (bytes[i] == End)
                return i + 1;
        }

        throw new InvalidDataException("An entry of an inverted index ends inside its token.");
    }

    public OneToken Has(ReadOnlySpan<byte> token) => new(Encode(token)) { IsExact = token.Length < BytesMax };

    public TokenRange HasPrefix(ReadOnlySpan<byte> prefix)
    {
        KeyRange range = KeyRange.Prefix(Encode(prefix).AsMemory(..^1));
        return new TokenRange(range.Start.ToArray(), range.End.ToArray()) { IsExact = prefix.Length < BytesMax };
    }

    /// <summary>Matches the tokens between two bounds, which are included. A bound is null if there is none.</summary>
    public TokenRange HasBetween(byte[]? low, byte[]? high) =>
        new(low is null ? [(byte)Position] : Encode(low), high is null ? [(byte)(Position + 1)] : [.. Encode(high).AsSpan(..^1), End + 1]);

    private byte[] Encode(ReadOnlySpan<byte> token)
    {
        ArrayBufferWriter<byte> bytes = new((2 * Math.Min(token.Length, BytesMax)) + 2);
        Write(bytes, token);
        return bytes.WrittenSpan.ToArray();
    }
}
