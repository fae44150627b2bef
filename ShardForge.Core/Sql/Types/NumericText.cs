using System.Globalization;
using System.Numerics;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>Parses and formats <c>numeric</c> values.</summary>
internal static class NumericText
{
    public const int ShortDigitsMax = 20;

    private const int ExponentMax = 140_000;

    // BigInteger.ToString takes quadratic time. Up to this many digits, it is still as fast as divide and conquer.
    private const int WholeDigitsMax = 1_024;

    public static string Format(BigInteger digits, int places)
    {
        ReadOnlySpan<char> text = DigitsOf(BigInteger.Abs(digits), stackalloc char[ShortDigitsMax]), sign = digits.Sign < 0 ? "-" : "";
        return places <= 0 ? string.Concat(sign, text)
            : text.Length > places ? string.Concat(sign, text[..^places], ".", text[^places..])
            : string.Concat(sign, "0.", new string('0', places - text.Length), text);
    }

    /// <summary>Returns the digits in <paramref name="room"/> if they are few, and otherwise in a new string.</summary>
    public static ReadOnlySpan<char> DigitsOf(BigInteger size, Span<char> room) =>
        size <= ulong.MaxValue && ((ulong)size).TryFormat(room, out int count, default, CultureInfo.InvariantCulture)
            ? room[..count] : DigitsOf(size);

    public static string DigitsOf(BigInteger size)
    {
        if (size <= ulong.MaxValue)
            return ((ulong)size).ToString(CultureInfo.InvariantCulture);
        int count = SqlNumeric.CountDigits(size);
        if (count <= WholeDigitsMax)
            return size.ToString(CultureInfo.InvariantCulture);
        List<BigInteger> powers = [SqlNumeric.PowerOfTen(WholeDigitsMax)];
        while (WholeDigitsMax << powers.Count < count)
            powers.Add(powers[^1] * powers[^1]);
        return string.Create(count, (size, powers), static (text, state) => WriteHalves(text, state.size, state.powers));
    }

    /// <summary>
    /// Creates a number from its decimal digits. <paramref name="places"/> is the number of digits after the decimal point; a negative
    /// value appends that many zeros.
    /// </summary>
    /// <exception cref="SqlException">There are too many digits before or after the decimal point (22003). This is checked before any
    /// computation.</exception>
    public static SqlNumeric FromDigits(ReadOnlySpan<char> digits, int places, bool isNegative)
    {
        digits = digits.TrimStart('0');
        if (places > SqlNumeric.PlacesMax || (!digits.IsEmpty && digits.Length - places > SqlNumeric.DigitsBeforePointMax))
            throw SqlNumeric.Overflow();
        if (digits.IsEmpty)
            return SqlNumeric.Create(0, Math.Max(places, 0));
        BigInteger size = long.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out long small)
            ? small : BigInteger.Parse(digits, NumberStyles.None, CultureInfo.InvariantCulture);
        if (places < 0)
            size *= SqlNumeric.PowerOfTen(-places);
        return SqlNumeric.Create(isNegative ? -size : size, Math.Max(places, 0));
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

        if (Lexer.FindDecimalForm(rest) is { } plain)
            rest = plain;
        int exponentAt = rest.IndexOfAny('e', 'E');
        int exponent = 0;
        if (exponentAt >= 0)
        {
            ReadOnlySpan<char> digits = rest[(exponentAt + 1)..];
            ReadOnlySpan<char> size = digits is ['+' or '-', ..] ? digits[1..] : digits;
            if (size.IsEmpty || size.ContainsAnyExceptInRange('0', '9'))
                return false;
            if (!int.TryParse(digits, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out exponent))
                exponent = int.MaxValue;
            rest = rest[..exponentAt];
        }

        int point = rest.IndexOf('.');
        string all = point < 0 ? rest.ToString() : string.Concat(rest[..point], rest[(point + 1)..]);
        if (all.Length == 0 || all.AsSpan().ContainsAnyExceptInRange('0', '9'))
            return false;
        if (exponent is > ExponentMax or < -ExponentMax)
            throw SqlNumeric.Overflow();
        value = FromDigits(all, (point < 0 ? 0 : rest.Length - point - 1) - exponent, isNegative);
        return true;
    }

    // Fills the whole span, padding with leading zeros. Each entry of powers is the square of the previous one.
    private static void WriteHalves(Span<char> text, BigInteger size, List<BigInteger> powers)
    {
        if (text.Length <= WholeDigitsMax)
        {
            size.ToString(CultureInfo.InvariantCulture).PadLeft(text.Length, '0').CopyTo(text);
            return;
        }

        int level = BitOperations.Log2((uint)((text.Length - 1) / WholeDigitsMax)), lowDigits = WholeDigitsMax << level;
        (BigInteger high, BigInteger low) = BigInteger.DivRem(size, powers[level]);
        WriteHalves(text[..^lowDigits], high, powers);
        WriteHalves(text[^lowDigits..], low, powers);
    }

    private static bool TryParseSpecial(ReadOnlySpan<char> word, bool isNegative, bool hasNoSign, out SqlNumeric value)
    {
        bool isInfinity = word.Equals("infinity", StringComparison.OrdinalIgnoreCase)
            || word.Equals("inf", StringComparison.OrdinalIgnoreCase);
        value = isInfinity ? isNegative ? SqlNumeric.NegativeInfinity : SqlNumeric.Infinity : SqlNumeric.NaN;
        return isInfinity || (hasNoSign && word.Equals("nan", StringComparison.OrdinalIgnoreCase));
    }
}
