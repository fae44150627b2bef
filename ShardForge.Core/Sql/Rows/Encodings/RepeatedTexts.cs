using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>The first short texts that a large scan has met in one column, so that a status or a category is decoded only once.</summary>
/// <remarks>Safe for concurrent use: a place is filled at most once for each thread, and any string in it is a valid entry.</remarks>
internal sealed class RepeatedTexts
{
    private const int BytesMax = 32, PlaceBits = 9;
    private const ulong Factor = 0x9E37_79B9_7F4A_7C15;

    private readonly string?[] _texts = new string?[1 << PlaceBits];

    public string Decode(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length > BytesMax)
            return Texts.FromUtf8(bytes);
        ulong hash = 0;
        int at = 0;
        for (; at + sizeof(ulong) <= bytes.Length; at += sizeof(ulong))
            hash = (hash + BinaryPrimitives.ReadUInt64LittleEndian(bytes[at..])) * Factor;
        for (; at < bytes.Length; at++)
            hash = (hash + bytes[at]) * Factor;
        int place = (int)(hash >> (64 - PlaceBits));
        for (int tries = 0; tries < 2; tries++, place ^= 1)
        {
            if (_texts[place] is not { } known)
                return _texts[place] = Texts.FromUtf8(bytes);
            if (Ascii.Equals(bytes, known))
                return known;
        }

        return Texts.FromUtf8(bytes);
    }
}
