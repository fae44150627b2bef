using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>A <c>tsvector</c>, read in place. A value is these bytes in memory and in a row, so the format must never change.</summary>
/// <remarks><code>
/// vector     count × 2 + wide (varint) | end of each entry | entries         an end has 2 bytes, or 4 if wide; little-endian
/// entry      lexeme (UTF-8) | 00 | position …                                in the byte order of the lexemes
/// position   (distance from the previous one × 4 + weight) (varint)          weights: D = 0, C = 1, B = 2, A = 3
///
/// 'cat':3 'fat':2,4A   04 | 05 00  0B 00 | 63 61 74 00 0C | 66 61 74 00 08 0B
/// </code></remarks>
internal readonly ref struct TsVector
{
    /// <summary>The largest position. Words after it all get this position.</summary>
    public const int PositionMax = 16_383;

    public const int PositionsMax = 256;

    public const int LexemeBytesMax = 2_046;

    private readonly ReadOnlySpan<byte> _ends;
    private readonly ReadOnlySpan<byte> _entries;
    private readonly bool _isWide;

    public TsVector(ReadOnlySpan<byte> stored)
    {
        if (!Varint.TryRead(stored, out uint header, out int start))
            throw new CorruptionException("a row of a table", 0, "it has an invalid value of type tsvector.");
        (Count, _isWide) = ((int)(header >> 1), (header & 1) != 0);
        _ends = stored.Slice(start, Count * (_isWide ? sizeof(int) : sizeof(ushort)));
        _entries = stored[(start + _ends.Length)..];
    }

    /// <summary>The number of lexemes.</summary>
    public int Count { get; }

    public ReadOnlySpan<byte> LexemeAt(int index)
    {
        ReadOnlySpan<byte> rest = _entries[StartOf(index)..];
        return rest[..rest.IndexOf((byte)0)];
    }

    /// <summary>Returns the encoded positions of a lexeme, which are empty if it was stripped of them.</summary>
    public ReadOnlySpan<byte> PositionBytesAt(int index)
    {
        ReadOnlySpan<byte> entry = _entries[StartOf(index)..StartOf(index + 1)];
        return entry[(entry.IndexOf((byte)0) + 1)..];
    }

    public PositionReader PositionsAt(int index) => new(PositionBytesAt(index));

    /// <summary>Returns the index of a lexeme, or the complement of the index that it would have.</summary>
    public int IndexOf(ReadOnlySpan<byte> lexeme)
    {
        int low = 0, high = Count - 1;
        while (low <= high)
        {
            int middle = (low + high) >>> 1, at = StartOf(middle), same = 0;

            // The zero that ends a stored lexeme sorts before every byte, and no lexeme contains it.
            while (same < lexeme.Length && lexeme[same] == _entries[at + same])
                same++;
            int order = _entries[at + same] - (same < lexeme.Length ? lexeme[same] : 0);
            if (order == 0)
                return middle;
            (low, high) = order < 0 ? (middle + 1, high) : (low, middle - 1);
        }

        return ~low;
    }

    /// <summary>Returns the range of the lexemes that an operand names, regardless of weights.</summary>
    public (int First, int End) Find(TsOperand operand)
    {
        int first = IndexOf(operand.Lexeme);
        if (!operand.IsPrefix)
            return first < 0 ? default : (first, first + 1);
        int end = first = first < 0 ? ~first : first;
        while (end < Count && _entries[StartOf(end)..].StartsWith(operand.Lexeme))
            end++;
        Interrupts.Spend(16L * (end - first));
        return (first, end);
    }

    /// <summary>Returns the length of the document, in which a lexeme without positions counts once.</summary>
    public int CountWords()
    {
        int words = 0;
        for (int i = 0; i < Count; i++)
            words += Math.Max(1, PositionsAt(i).Count);
        return words;
    }

    /// <summary>Returns how many bytes PostgreSQL needs for the lexemes and positions. It limits and orders vectors by this size.</summary>
    public int MeasureAsPostgres()
    {
        int size = 0;
        for (int i = 0; i < Count; i++)
        {
            size += LexemeAt(i).Length;
            if (PositionsAt(i).Count is > 0 and int count)
                size += (size & 1) + 2 + (2 * count);
        }

        return size;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int StartOf(int index) => index == 0 ? 0
        : _isWide ? BinaryPrimitives.ReadInt32LittleEndian(_ends[((index - 1) * sizeof(int))..])
        : BinaryPrimitives.ReadUInt16LittleEndian(_ends[((index - 1) * sizeof(ushort))..]);
}

/// <summary>One occurrence of a lexeme. <paramref name="Weight"/> goes from 0 for D to 3 for A.</summary>
internal readonly record struct TsPosition(int Position, int Weight);

/// <summary>Enumerates the positions of one lexeme in ascending order.</summary>
internal ref struct PositionReader(ReadOnlySpan<byte> encoded)
{
    private readonly ReadOnlySpan<byte> _encoded = encoded;
    private int _at;

    public TsPosition Current { get; private set; }

    public readonly bool IsEmpty => _encoded.IsEmpty;

    public readonly int Count
    {
        get
        {
            int count = 0;
            foreach (byte each in _encoded)
                count += 1 - (each >> 7);
            return count;
        }
    }

    public readonly PositionReader GetEnumerator() => this;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool MoveNext()
    {
        if (_at >= _encoded.Length)
            return false;
        int part = _encoded[_at++], number = part & 0x7F;
        for (int shift = 7; part > 0x7F; shift += 7)
            number |= ((part = _encoded[_at++]) & 0x7F) << shift;
        Current = new TsPosition(Current.Position + (number >> 2), number & 3);
        return true;
    }
}

/// <summary>The letters of weights. A set of weights is a mask with bit 0 for D and bit 3 for A.</summary>
internal static class TsWeights
{
    /// <summary>Returns the weight that a letter stands for, or -1.</summary>
    public static int Of(char letter) => (letter | 0x20) is >= 'a' and <= 'd' ? 'd' - (letter | 0x20) : -1;

    public static char LetterOf(int weight) => (char)('D' - weight);

    /// <summary>Whether a set has a weight. The empty set stands for all weights.</summary>
    public static bool Allow(int weights, int weight) => weights == 0 || ((weights >> weight) & 1) != 0;
}
