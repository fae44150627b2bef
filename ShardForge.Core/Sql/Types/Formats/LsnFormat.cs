using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of pg_lsn, such as <c>16/B374D848</c>, in which applications store positions in another server's log.</summary>
internal sealed class LsnFormat : TypeFormat, IKeyedFormat
{
    private const int HalfDigitsMax = 8;

    public override SqlValue Parse(string text, EvaluationContext context) =>
        text.Split('/') is [var high, var low] && HalfOf(high) is { } first && HalfOf(low) is { } second
            ? SqlValue.From(((long)first << 32) | second) : throw InvalidText("pg_lsn", text);

    private static uint? HalfOf(string digits) => digits.Length <= HalfDigitsMax
        && uint.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out uint half) ? half : null;

    public override string Format(SqlValue value, EvaluationContext context) =>
        string.Create(CultureInfo.InvariantCulture, $"{value.Integer >>> 32:X}/{value.Integer & uint.MaxValue:X}");

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write(KeyOf(value));

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, sizeof(long));
        return SqlValue.From(BinaryPrimitives.ReadInt64BigEndian(bytes));
    }

    public override int Compare(SqlValue left, SqlValue right) => (left.Integer ^ long.MinValue).CompareTo(right.Integer ^ long.MinValue);

    public byte[] KeyOf(SqlValue value)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.Integer);
        return bytes;
    }
}
