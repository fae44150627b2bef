using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of money in the locale C, such as <c>-$1,234.50</c>. A value is a number of cents.</summary>
internal sealed class MoneyFormat : TypeFormat, IKeyedFormat
{
    private const string Spaces = " \t\n\r\f\v";

    public static decimal ToDecimal(SqlValue value) => value.Integer * 0.01m;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> rest = SkipSymbol(text);
        bool isNegative = rest is ['-' or '(', ..];
        rest = SkipSymbol(rest is ['-' or '(' or '+', ..] ? rest[1..] : rest);
        Int128 cents = 0;
        int places = -1;
        for (; !rest.IsEmpty && cents <= ulong.MaxValue; rest = rest[1..])
        {
            if (char.IsAsciiDigit(rest[0]) && places < 2)
                (cents, places) = ((cents * 10) + (rest[0] - '0'), places < 0 ? places : places + 1);
            else if (rest[0] == '.' && places < 0)
                places = 0;
            else if (rest[0] != ',')
                break;
        }

        cents = (cents * (places == 2 ? 1 : places == 1 ? 10 : 100)) + (rest is [>= '5' and <= '9', ..] ? 1 : 0);
        rest = rest.TrimStart("0123456789");
        cents = isNegative || rest.Contains('-') ? -cents : cents;
        if (cents < long.MinValue || cents > long.MaxValue)
            throw new SqlException(SqlState.NumberOutOfRange, $"value \"{text}\" is out of range for type money");
        return rest.TrimStart(Spaces + ")-+$").IsEmpty ? SqlValue.From((long)cents) : throw InvalidText("money", text);
    }

    private static ReadOnlySpan<char> SkipSymbol(ReadOnlySpan<char> text)
    {
        text = text.TrimStart(Spaces);
        return text is ['$', ..] ? text[1..].TrimStart(Spaces) : text;
    }

    public override string Format(SqlValue value, EvaluationContext context) =>
        string.Create(CultureInfo.InvariantCulture, $"{(value.Integer < 0 ? "-" : "")}${Math.Abs(ToDecimal(value)):N2}");

    public override void Write(SqlValue value, IBufferWriter<byte> output) => SqlTypes.Int8.Format.Write(value, output);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => SqlTypes.Int8.Format.Read(bytes);

    public byte[] KeyOf(SqlValue value)
    {
        byte[] key = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(key, value.Integer ^ long.MinValue);
        return key;
    }
}
