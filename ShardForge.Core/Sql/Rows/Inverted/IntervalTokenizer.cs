using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The token of a range or a network: the order of magnitude of its length, and its start.</summary>
/// <remarks><code>
/// token   | level 1 | start 8, big-endian |        the length is below 16 to the power of the level; an empty range has the empty token
/// </code>
/// Bounds are mapped to 64 bits in a way that keeps their order, and count as included. An interval of level 2 that overlaps
/// [1000, 1010] starts between 1000 - 255 and 1010, so a search reads one range of tokens for each of the 17 levels.
/// </remarks>
internal sealed class IntervalTokenizer : IndexTokenizer
{
    public const int LevelMax = 64 / LevelBits;

    private const int LevelBits = 4;
    private const ulong Sign = 1UL << 63;

    public override void AddTokens(SqlValue value, TokenList tokens) => tokens.Add(BoundsOf(tokens.Column.Type, value) is var (low, high)
        ? TokenOf(LevelOf(low, high), low) : []);

    public static int LevelOf(ulong low, ulong high) => (64 - BitOperations.LeadingZeroCount(high - low) + LevelBits - 1) / LevelBits;

    /// <summary>Returns the lowest start of an interval of a level that reaches up to <paramref name="place"/>.</summary>
    public static ulong LowestStartOf(int level, ulong place) =>
        place - Math.Min(place, level == LevelMax ? ulong.MaxValue : (1UL << (level * LevelBits)) - 1);

    public override bool Serves(string symbol, SqlType column, SqlType argument) => argument.MemberRange is null && (symbol is "&&" or "="
        || (column.RangeElement is null ? symbol is "<<" or "<<=" or ">>" or ">>=" : symbol is "@>" or "<@" or "-|-"));

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context)
    {
        TokenQuery empty = column.Has([]).Inexact;
        if (BoundsOf(column.Type, argument) is not var (low, high))
            return symbol switch { "@>" => TokenQuery.All, "<@" or "=" => empty, _ => TokenQuery.None };

        // What contains the argument also contains its start.
        high = symbol is "@>" or ">>" or ">>=" or "=" ? low : high;
        return TokenQuery.Or(Enumerable.Range(0, LevelMax + 1).Select(TokenQuery (level) =>
            column.HasBetween(TokenOf(level, LowestStartOf(level, low)), TokenOf(level, high)))
            .Append(symbol == "<@" ? empty : TokenQuery.None));
    }

    private static byte[] TokenOf(int level, ulong start)
    {
        byte[] token = new byte[1 + sizeof(ulong)];
        token[0] = (byte)level;
        BinaryPrimitives.WriteUInt64BigEndian(token.AsSpan(1), start);
        return token;
    }

    /// <summary>Returns the bounds of a network, a range or an element of a range, or null for an empty range.</summary>
    public static (ulong Low, ulong High)? BoundsOf(SqlType type, SqlValue value)
    {
        if (type.RangeElement is not { } element)
        {
            NetworkAddress network = NetworkAddress.Of(value).Network;
            int shift = Math.Max(network.Width - 64, 0);
            return ((ulong)(network.Address >> shift), (ulong)((network.Address | network.HostMask) >> shift));
        }

        if (value.Reference is not SqlRange range)
            return (PlaceOf(element, value), PlaceOf(element, value));
        return range.IsEmpty ? null : (range.Lower.Value.IsNull ? 0 : PlaceOf(element, range.Lower.Value),
            range.Upper.Value.IsNull ? ulong.MaxValue : PlaceOf(element, range.Upper.Value));
    }

    private static ulong PlaceOf(SqlType element, SqlValue value)
    {
        if (StoredValue.IsInteger(element))
            return unchecked((ulong)value.Integer) ^ Sign;
        if (element != SqlTypes.Numeric)
        {
            // The first bytes of a key keep the order of the values.
            ArrayBufferWriter<byte> key = new();
            KeyEncoding.Append(key, KeyColumn.Ascending(element), value);
            key.Write(new byte[sizeof(ulong)]);
            return BinaryPrimitives.ReadUInt64BigEndian(key.WrittenSpan);
        }

        double number = double.Parse(value.Numeric.ToString(), CultureInfo.InvariantCulture);
        ulong bits = BitConverter.DoubleToUInt64Bits(number == 0 ? 0 : number);
        return double.IsNaN(number) ? ulong.MaxValue : bits >= Sign ? ~bits : bits | Sign;
    }
}
