using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types;

/// <summary>Decimal numbers as text.</summary>
internal static class NumericText
{
    private const int ExponentMax = 140_000;

    public static string Format(BigInteger digits, int places)
    {
        BigInteger size = BigInteger.Abs(digits);
        string text = size <= ulong.MaxValue
            ? ((ulong)size).ToString(CultureInfo.InvariantCulture) : size.ToString(CultureInfo.InvariantCulture);
        if (places > 0)
        {
            text = text.PadLeft(places + 1, '0');
            text = $"{text.AsSpan(0, text.Length - places)}.{text.AsSpan(text.Length - places)}";
        }

        return digits.Sign < 0 ? "-" + text : text;
    }

    public static SqlNumeric Parse(string text) => TryParse(text, out SqlNumeric value)
        ? value
        : throw new SqlException(SqlState.InvalidText, $"invalid input syntax for type numeric: \"{text}\"");

    public static bool TryParse(string text, out SqlNumeric value)
    {
        ReadOnlySpan<char> rest = text.AsSpan().Trim(" \t\n\r\f\v");
        bool isNegative = rest.StartsWith("-");
        if (isNegative || rest.StartsWith("+"))
            rest = rest[1..];
        value = default;
        if (rest.Length > 0 && !char.IsAsciiDigit(rest[0]) && rest[0] != '.')
            return TryParseSpecial(rest, isNegative, rest.Length == text.AsSpan().Trim().Length, out value);

        int exponentAt = rest.IndexOfAny('e', 'E');
        int exponent = 0;
        if (exponentAt >= 0)
        {
            ReadOnlySpan<char> digits = rest[(exponentAt + 1)..];
            if (digits.Length == 0 || !int.TryParse(digits, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out exponent))
                return false;
            if (Math.Abs(exponent) > ExponentMax)
                throw new SqlException(SqlState.NumberOutOfRange, "value overflows numeric format");
            rest = rest[..exponentAt];
        }

        int point = rest.IndexOf('.');
        string all = point < 0 ? rest.ToString() : string.Concat(rest[..point], rest[(point + 1)..]);
        if (all.Length == 0 || all.AsSpan().ContainsAnyExceptInRange('0', '9'))
            return false;
        BigInteger unscaled = long.TryParse(all, NumberStyles.None, CultureInfo.InvariantCulture, out long small)
            ? small : BigInteger.Parse(all, NumberStyles.None, CultureInfo.InvariantCulture);
        int places = (point < 0 ? 0 : rest.Length - point - 1) - exponent;
        if (places < 0)
        {
            unscaled *= SqlNumeric.PowerOfTen(-places);
            places = 0;
        }

        value = SqlNumeric.Create(isNegative ? -unscaled : unscaled, places);
        return true;
    }

    private static bool TryParseSpecial(ReadOnlySpan<char> word, bool isNegative, bool hasNoSign, out SqlNumeric value)
    {
        bool isInfinity = word.Equals("infinity", StringComparison.OrdinalIgnoreCase)
            || word.Equals("inf", StringComparison.OrdinalIgnoreCase);
        value = isInfinity ? isNegative ? SqlNumeric.NegativeInfinity : SqlNumeric.Infinity : SqlNumeric.NaN;
        return isInfinity || (hasNoSign && word.Equals("nan", StringComparison.OrdinalIgnoreCase));
    }
}
