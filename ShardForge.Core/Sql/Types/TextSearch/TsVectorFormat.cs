using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The text and wire formats of <c>tsvector</c>. The stored format is that of <see cref="TsVector"/>.</summary>
/// <remarks><code>
/// text   'cat':3 'fat':2,4A
/// wire   count 4 | for each lexeme: UTF-8, 00, count of positions 2, (weight × 16384 + position) 2 …
/// </code></remarks>
internal sealed class TsVectorFormat : TypeFormat, IKeyedFormat
{
    private const int WeightShift = 14, FirstEntries = 3;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        TsVectorBuilder builder = TsVectorBuilder.Rent();
        int at = 0;
        for (LexemeText.SkipSpaces(text, ref at); at < text.Length; LexemeText.SkipSpaces(text, ref at))
        {
            string lexeme = LexemeText.CheckLength(LexemeText.Read(text, ref at, isQuery: false));
            if (at == text.Length || text[at] != ':')
                builder.Add(lexeme);
            for (char before = ':'; at < text.Length && text[at] == before; before = ',')
            {
                (int position, int weight) = ReadPosition(text, ref at);
                builder.Add(lexeme, position, weight);
            }
        }

        return builder.Build();
    }

    private static TsPosition ReadPosition(string text, ref int at)
    {
        int position = 0, weight = 0, start = ++at;
        for (; at < text.Length && char.IsAsciiDigit(text[at]); at++)
            position = Math.Min((position * 10) + text[at] - '0', TsVector.PositionMax);
        if (position == 0)
        {
            throw at == start ? LexemeText.SyntaxError(text, isQuery: false)
                : new SqlException(SqlState.SyntaxError, $"wrong position info in tsvector: \"{text}\"");
        }

        // PostgreSQL reads a star as A, and ignores digits after a weight.
        for (; at < text.Length && text[at] != ',' && !Characters.IsSpace(text[at]); at++)
        {
            if (!char.IsAsciiDigit(text[at]) && (weight != 0 || (weight = TsWeights.Of(text[at] == '*' ? 'A' : text[at])) < 0))
                throw LexemeText.SyntaxError(text, isQuery: false);
        }

        return new TsPosition(position, weight);
    }

    public override string Format(SqlValue value, EvaluationContext context)
    {
        TsVector vector = new(value.Bytes);
        StringBuilder text = new();
        for (int i = 0; i < vector.Count; i++)
        {
            LexemeText.Write(text.Append(i == 0 ? "" : " "), vector.LexemeAt(i));
            char before = ':';
            foreach ((int position, int weight) in vector.PositionsAt(i))
            {
                text.Append(before).Append(position).Append(TsWeights.LetterOf(weight), weight == 0 ? 0 : 1);
                before = ',';
            }
        }

        return text.ToString();
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        TsVector vector = new(value.Bytes);
        output.WriteInt32(vector.Count);
        for (int i = 0; i < vector.Count; i++)
        {
            output.WriteTerminated(vector.LexemeAt(i));
            output.WriteInt16(vector.PositionsAt(i).Count);
            foreach ((int position, int weight) in vector.PositionsAt(i))
                output.WriteInt16((weight << WeightShift) | position);
        }
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        TsVectorBuilder builder = TsVectorBuilder.Rent();
        for (uint left = (uint)BinaryFields.ReadInt32(ref bytes); left > 0; left--)
        {
            string lexeme = LexemeText.CheckLength(BinaryFields.ReadTerminated(ref bytes));
            int count = BinaryFields.ReadUInt16(ref bytes);
            if (lexeme.Length == 0 || count > TsVector.PositionsMax)
                throw InvalidBinary("a lexeme of a tsvector is empty or has too many positions");
            if (count == 0)
                builder.Add(lexeme);
            for (int previous = -1; count > 0; count--)
            {
                int both = BinaryFields.ReadUInt16(ref bytes), position = both & TsVector.PositionMax;
                previous = position > previous ? position : throw InvalidBinary("position information is misordered");
                builder.Add(lexeme, position, both >> WeightShift);
            }
        }

        return bytes.IsEmpty ? builder.Build() : throw InvalidBinary("there are bytes after the tsvector");
    }

    // Most vectors differ in their size or their first entries.
    public override int Compare(SqlValue left, SqlValue right) => left.Bytes.AsSpan().SequenceEqual(right.Bytes) ? 0
        : KeyOf(left, FirstEntries).SequenceCompareTo(KeyOf(right, FirstEntries)) is not 0 and int order ? order
        : KeyOf(left, int.MaxValue).SequenceCompareTo(KeyOf(right, int.MaxValue));

    public override int Hash(SqlValue value) => ByteOrder.Instance.GetHashCode(value.Bytes);

    /// <summary>Orders as PostgreSQL does: by size, then by entries, of which those with more and later positions come first.</summary>
    public byte[] KeyOf(SqlValue value) => KeyOf(value, int.MaxValue).ToArray();

    private static ReadOnlySpan<byte> KeyOf(SqlValue value, int entriesMax)
    {
        TsVector vector = new(value.Bytes);
        ArrayBufferWriter<byte> key = new(16 * (1 + Math.Min(vector.Count, entriesMax)));
        key.WriteInt32(vector.MeasureAsPostgres() + (sizeof(int) * vector.Count));
        key.WriteInt32(vector.Count);
        for (int i = 0; i < Math.Min(vector.Count, entriesMax); i++)
        {
            PositionReader positions = vector.PositionsAt(i);
            key.Write([(byte)(positions.IsEmpty ? 4 : 3)]);
            key.WriteTerminated(vector.LexemeAt(i));
            key.WriteInt16(~positions.Count);
            foreach ((int position, int weight) in positions)
                key.WriteInt16(~((position << 2) | weight));
        }

        return key.WrittenSpan;
    }
}
