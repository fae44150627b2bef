using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of macaddr8, such as <c>08:00:2b:01:02:03:04:05</c>. A value is an unsigned number of 64 bits.</summary>
internal sealed class MacAddress8Format : TypeFormat, IKeyedFormat
{
    private const int OctetCount = 8, ShortOctetCount = 6;
    private const long Filler = 0xFF_FE00_0000, FillerMask = 0xFF_FF00_0000, LowHalf = 0xFF_FFFF;

    /// <summary>Converts an address of 48 bits, by putting FF and FE between its halves.</summary>
    public static long Widen(long address) => ((address & ~LowHalf) << 16) | Filler | (address & LowHalf);

    /// <exception cref="SqlException">22003: the address does not have FF and FE in its middle.</exception>
    public static long Narrow(long address) => (address & FillerMask) == Filler ? ((address >>> 16) & ~LowHalf) | (address & LowHalf)
        : throw new SqlException(SqlState.NumberOutOfRange, "macaddr8 data out of range to convert to macaddr")
        {
            Hint = "Only addresses that have FF and FE as their 4th and 5th bytes can be converted from macaddr8 to macaddr.",
        };

    // Each pair of digits may be followed by a separator, which has to be the same throughout.
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        (long address, int count, char separator) = (0, 0, default);
        for (ReadOnlySpan<char> rest = text.AsSpan().Trim(" \t\n\r\f\v"); !rest.IsEmpty; count++)
        {
            if (rest.Length < 2 || !byte.TryParse(rest[..2], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out byte octet))
                throw InvalidText("macaddr8", text);
            address = (address << 8) | octet;
            rest = rest[2..];
            if (rest is not [(':' or '-' or '.') and var next, ..])
                continue;
            separator = separator == default || separator == next ? next : throw InvalidText("macaddr8", text);
            rest = rest[1..];
        }

        return SqlValue.From(
            count == OctetCount ? address : count == ShortOctetCount ? Widen(address) : throw InvalidText("macaddr8", text));
    }

    public override string Format(SqlValue value, EvaluationContext context) =>
        string.Join(':', KeyOf(value).Select(static octet => octet.ToString("x2", CultureInfo.InvariantCulture)));

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write(KeyOf(value));

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length == ShortOctetCount)
            return SqlValue.From(Widen(BinaryPrimitives.ReadInt64BigEndian([0, 0, .. bytes])));
        CheckLength(bytes, OctetCount);
        return SqlValue.From(BinaryPrimitives.ReadInt64BigEndian(bytes));
    }

    public override int Compare(SqlValue left, SqlValue right) => ((ulong)left.Integer).CompareTo((ulong)right.Integer);

    public byte[] KeyOf(SqlValue value)
    {
        byte[] bytes = new byte[OctetCount];
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.Integer);
        return bytes;
    }
}
