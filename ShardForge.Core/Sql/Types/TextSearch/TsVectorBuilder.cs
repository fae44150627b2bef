using System.Buffers;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Builds a <see cref="TsVector"/> from occurrences of lexemes in any order. Each thread keeps one builder for reuse.</summary>
internal sealed class TsVectorBuilder
{
    public const int NoPosition = -1;

    private const int IndexBits = 24;
    private const int IndexMask = (1 << IndexBits) - 1;
    private const int PrefixBytes = 5;
    private const int KeptBytesMax = 32 * 1_024;

    [ThreadStatic]
    private static TsVectorBuilder? s_spare;

    private readonly ArrayBufferWriter<byte> _lexemes = new();
    private readonly List<Occurrence> _occurrences = [];
    private readonly TsVectorWriter _writer = new();
    private readonly Comparison<ulong> _compare;

    // Each key has the first bytes of a lexeme above the index of its occurrence, so most of the sorting compares plain numbers.
    private readonly List<ulong> _keys = [];

    private TsVectorBuilder() => _compare = Compare;

    private readonly record struct Occurrence(int Start, int Length, int Position, int Weight);

    public static TsVectorBuilder Rent()
    {
        (TsVectorBuilder? builder, s_spare) = (s_spare, null);
        return builder ?? new TsVectorBuilder();
    }

    public void Add(ReadOnlySpan<char> lexeme, int position = NoPosition, int weight = 0)
    {
        int start = _lexemes.WrittenCount;
        if (_keys.Count > IndexMask || start > 1 << 28)
            throw TsVectorWriter.TooLong(start);
        Span<byte> bytes = _lexemes.GetSpan(Encoding.UTF8.GetMaxByteCount(lexeme.Length));
        int length = Encoding.UTF8.GetBytes(lexeme, bytes);
        ulong key = 0;
        for (int i = 0; i < PrefixBytes; i++)
            key = (key << 8) | (i < length ? bytes[i] : 0u);
        _lexemes.Advance(length);
        _keys.Add((key << IndexBits) | (uint)_keys.Count);
        _occurrences.Add(new Occurrence(start, length, Math.Min(position, TsVector.PositionMax), weight));
    }

    /// <summary>Returns the vector, and gives up the builder. Of two occurrences at one position, the higher weight is kept.</summary>
    public SqlValue Build(int positionsMax = TsVector.PositionsMax)
    {
        Span<ulong> keys = CollectionsMarshal.AsSpan(_keys);
        keys.Sort();
        for (int start = 0, end = 1; start < keys.Length; start = end++)
        {
            bool isSorted = true;
            for (; end < keys.Length && keys[end] >> IndexBits == keys[start] >> IndexBits; end++)
                isSorted = isSorted && Compare(keys[end - 1], keys[end]) <= 0;
            if (!isSorted)
                keys[start..end].Sort(_compare);
            Interrupts.Spend(16L * (end - start));
            Write(keys[start..end], positionsMax);
        }

        SqlValue vector = _writer.ToValue();
        if (_lexemes.WrittenCount <= KeptBytesMax)
        {
            _lexemes.ResetWrittenCount();
            _occurrences.Clear();
            _keys.Clear();
            _writer.Reset();
            s_spare = this;
        }

        return vector;
    }

    private void Write(ReadOnlySpan<ulong> keys, int positionsMax)
    {
        for (int i = 0; i < keys.Length; i++)
        {
            Occurrence each = At(keys[i]);
            if (i == 0 || !LexemeOf(each).SequenceEqual(LexemeOf(At(keys[i - 1]))))
                _writer.Add(LexemeOf(each), []);
            if (each.Position != NoPosition)
                _writer.AddPosition(each.Position, each.Weight, positionsMax);
        }
    }

    private Occurrence At(ulong key) => _occurrences[(int)key & IndexMask];

    private ReadOnlySpan<byte> LexemeOf(Occurrence each) => _lexemes.WrittenSpan.Slice(each.Start, each.Length);

    private int Compare(ulong left, ulong right)
    {
        (Occurrence one, Occurrence other) = (At(left), At(right));
        return LexemeOf(one).SequenceCompareTo(LexemeOf(other)) is not 0 and int order ? order
            : one.Position != other.Position ? one.Position - other.Position : other.Weight - one.Weight;
    }
}
