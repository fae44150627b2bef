using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of real and double precision. The text is the shortest digit string that parses back to the same number.</summary>
internal sealed class FloatFormat(bool isSingle) : TypeFormat
{
    private readonly bool _isSingle = isSingle;

    private string TypeName => _isSingle ? "real" : "double precision";

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> digits = text.AsSpan().Trim(" \t\n\r\f\v");
        if (TryParseWord(digits, out double special))
            return SqlValue.From(special);
        const NumberStyles Style = NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;
        if (digits.IsEmpty || char.IsAsciiLetter(digits[^1])
            || !double.TryParse(digits, Style, CultureInfo.InvariantCulture, out double value))
            throw InvalidText(TypeName, text);
        if (_isSingle)
            value = float.Parse(digits, Style, CultureInfo.InvariantCulture);
        bool isTooSmall = value == 0
            && digits[..(digits.IndexOfAny('e', 'E') is > 0 and var end ? end : digits.Length)].ContainsAnyInRange('1', '9');
        return double.IsInfinity(value) || isTooSmall
            ? throw new SqlException(SqlState.NumberOutOfRange, $"\"{digits}\" is out of range for type {TypeName}")
            : SqlValue.From(value);
    }

    private static bool TryParseWord(ReadOnlySpan<char> text, out double value)
    {
        bool isNegative = text.StartsWith("-");
        ReadOnlySpan<char> word = isNegative || text.StartsWith("+") ? text[1..] : text;
        bool isInfinity = word.Equals("infinity", StringComparison.OrdinalIgnoreCase)
            || word.Equals("inf", StringComparison.OrdinalIgnoreCase);
        value = isInfinity ? isNegative ? double.NegativeInfinity : double.PositiveInfinity : double.NaN;
        return isInfinity || word.Equals("nan", StringComparison.OrdinalIgnoreCase);
    }

    public override string Format(SqlValue value, EvaluationContext context) => context.ExtraFloatDigits <= 0
        ? ToRoundedText(value.Float, Math.Max((_isSingle ? 6 : 15) + context.ExtraFloatDigits, 1))
        : _isSingle ? ToText((float)value.Float) : ToText(value.Float);

    private static string ToRoundedText(double value, int digits)
    {
        string text = value.ToString(string.Create(CultureInfo.InvariantCulture, $"E{digits - 1}"), CultureInfo.InvariantCulture);
        return ToText(text, digits);
    }

    public static string ToText(double value) => ToText(ShortestDigits.Of(value), 15);

    public static string ToText(float value) => ToText(ShortestDigits.Of(value), 6);

    /// <summary>Converts a number from .NET's notation to PostgreSQL's.</summary>
    /// <param name="shortest">The number in .NET's notation.</param>
    /// <param name="plainExponentEnd">The power of ten from which an exponent is written. Numbers below 0.0001 also get one.</param>
    private static string ToText(string shortest, int plainExponentEnd)
    {
        if (!char.IsAsciiDigit(shortest[^1]))
            return shortest;                             // NaN, Infinity and -Infinity are written alike
        string sign = shortest[0] == '-' ? "-" : "";
        int exponentAt = shortest.IndexOf('E', StringComparison.Ordinal);
        string mantissa = shortest[sign.Length..(exponentAt < 0 ? shortest.Length : exponentAt)];
        int exponent = exponentAt < 0
            ? 0
            : int.Parse(shortest.AsSpan(exponentAt + 1), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture);
        int point = mantissa.IndexOf('.', StringComparison.Ordinal);
        exponent += (point < 0 ? mantissa.Length : point) - 1;
        string digits = mantissa.Replace(".", "", StringComparison.Ordinal);
        string significant = digits.TrimStart('0');
        if (significant.Length == 0)
            return sign + "0";
        exponent -= digits.Length - significant.Length;
        significant = significant.TrimEnd('0');
        if (exponent < -4 || exponent >= plainExponentEnd)
        {
            string fraction = significant.Length > 1 ? $".{significant.AsSpan(1)}" : "";
            return string.Create(CultureInfo.InvariantCulture,
                $"{sign}{significant[0]}{fraction}e{(exponent < 0 ? '-' : '+')}{Math.Abs(exponent):D2}");
        }

        if (exponent < 0)
            return $"{sign}0.{new string('0', -exponent - 1)}{significant}";
        return significant.Length <= exponent + 1
            ? sign + significant.PadRight(exponent + 1, '0')
            : $"{sign}{significant.AsSpan(0, exponent + 1)}.{significant.AsSpan(exponent + 1)}";
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        // .NET's NaN has its sign bit set, and PostgreSQL's does not.
        double number = double.IsNaN(value.Float) ? Math.CopySign(double.NaN, 1) : value.Float;
        if (_isSingle)
            BinaryPrimitives.WriteSingleBigEndian(output.GetSpan(4), (float)number);
        else
            BinaryPrimitives.WriteDoubleBigEndian(output.GetSpan(8), number);
        output.Advance(_isSingle ? 4 : 8);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, _isSingle ? 4 : 8);
        return SqlValue.From(_isSingle ? BinaryPrimitives.ReadSingleBigEndian(bytes) : BinaryPrimitives.ReadDoubleBigEndian(bytes));
    }

    public override int Compare(SqlValue left, SqlValue right) => Compare(left.Float, right.Float);

    /// <summary>Compares as PostgreSQL does: NaN equals itself and is greater than every number. In .NET it is smaller.</summary>
    public static int Compare(double left, double right) => double.IsNaN(left) || double.IsNaN(right)
        ? double.IsNaN(left).CompareTo(double.IsNaN(right))
        : left.CompareTo(right);

    public override int Hash(SqlValue value) => value.Float == 0 ? 0 : value.Float.GetHashCode();
}

internal sealed class NumericFormat : TypeFormat
{
    private const ushort NegativeSign = 0x4000;
    private const ushort NaNSign = 0xC000;
    private const ushort InfinitySign = 0xD000;
    private const ushort NegativeInfinitySign = 0xF000;
    private const int DigitBase = 10_000, GroupDigits = 4;

    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(NumericText.Parse(text));

    public override string Format(SqlValue value, EvaluationContext context) => value.Numeric.ToString();

    public override int Compare(SqlValue left, SqlValue right) => left.Numeric.CompareTo(right.Numeric);

    public override int Hash(SqlValue value) => value.Numeric.GetHashCode();

    /// <summary><code>
    /// digits 2 | weight 2 | sign 2 | scale 2 | digits to base 10,000, 2 each        weight: of the first digit, as a power of the base
    /// 12.5 = 0002 0000 0000 0001 000C 1388
    /// </code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        SqlNumeric number = value.Numeric;
        if (!number.IsFinite)
        {
            WriteHeader(output, 0, 0, number.IsNaN ? NaNSign : number.Sign > 0 ? InfinitySign : NegativeInfinitySign, 0);
            return;
        }

        // Pad the fraction to whole groups of four digits.
        int groups = (number.DecimalPlaces + 3) / 4;
        ReadOnlySpan<char> text = NumericText.DigitsOf(BigInteger.Abs(number.Digits), stackalloc char[NumericText.ShortDigitsMax]);
        int length = number.Sign == 0 ? 0 : text.Length + (groups * GroupDigits) - number.DecimalPlaces;
        int all = (length + GroupDigits - 1) / GroupDigits;
        int count = all - ((length - text.TrimEnd('0').Length) / GroupDigits);
        WriteHeader(output, count, all == 0 ? 0 : all - groups - 1, number.Sign < 0 ? NegativeSign : (ushort)0, number.DecimalPlaces);
        for (int i = 0, end = length - ((all - 1) * GroupDigits); i < count; i++, end += GroupDigits)
        {
            int group = 0;
            for (int at = Math.Max(0, end - GroupDigits); at < end; at++)
                group = (10 * group) + (at < text.Length ? text[at] - '0' : 0);
            WriteDigit(output, (ushort)group);
        }
    }

    private static void WriteHeader(IBufferWriter<byte> output, int count, int weight, ushort sign, int places)
    {
        WriteDigit(output, (ushort)count);
        WriteDigit(output, (ushort)weight);
        WriteDigit(output, sign);
        WriteDigit(output, (ushort)places);
    }

    private static void WriteDigit(IBufferWriter<byte> output, ushort digit)
    {
        BinaryPrimitives.WriteUInt16BigEndian(output.GetSpan(2), digit);
        output.Advance(2);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < 8 || bytes.Length != 8 + (2 * BinaryPrimitives.ReadUInt16BigEndian(bytes)))
            throw InvalidBinary("invalid length in external \"numeric\" value");
        int count = BinaryPrimitives.ReadUInt16BigEndian(bytes);
        int weight = BinaryPrimitives.ReadInt16BigEndian(bytes[2..]);
        ushort sign = BinaryPrimitives.ReadUInt16BigEndian(bytes[4..]);
        int places = BinaryPrimitives.ReadUInt16BigEndian(bytes[6..]);
        switch (sign)
        {
            case NaNSign:
                return SqlValue.From(SqlNumeric.NaN);
            case InfinitySign:
                return SqlValue.From(SqlNumeric.Infinity);
            case NegativeInfinitySign:
                return SqlValue.From(SqlNumeric.NegativeInfinity);
            case 0 or NegativeSign when places <= SqlNumeric.PlacesMax:
                break;
            default:
                throw InvalidBinary("invalid sign or scale in external \"numeric\" value");
        }

        BigInteger digits = ReadGroups(bytes[8..]);

        // Rescale from the power of ten of the last digit group to the declared scale.
        int shift = ((weight - count + 1) * 4) + places;
        digits = shift >= 0 ? digits * SqlNumeric.PowerOfTen(shift) : digits / SqlNumeric.PowerOfTen(-shift);
        return SqlValue.From(SqlNumeric.Create(sign == NegativeSign ? -digits : digits, places));
    }

    // Divide and conquer, because appending one group at a time would take quadratic time.
    private static BigInteger ReadGroups(ReadOnlySpan<byte> groups)
    {
        const int BytesOfLongMax = 8;
        if (groups.Length > BytesOfLongMax)
        {
            int low = groups.Length / 4;
            return (ReadGroups(groups[..^(2 * low)]) * SqlNumeric.PowerOfTen(GroupDigits * low)) + ReadGroups(groups[^(2 * low)..]);
        }

        long digits = 0;
        for (; !groups.IsEmpty; groups = groups[2..])
        {
            int digit = BinaryPrimitives.ReadUInt16BigEndian(groups);
            digits = digit < DigitBase ? (digits * DigitBase) + digit : throw InvalidBinary("invalid digit in external \"numeric\" value");
        }

        return digits;
    }
}
