using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The bit string functions and operators (section 9.6 of PostgreSQL's manual). In memory a bit string is a text of zeros and ones.
/// </summary>
internal static class BitStrings
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddPairs(catalog);
        catalog.AddOperator("~(bit) bit", static (arguments, _) =>
            SqlValue.From(string.Concat(arguments[0].Text.Select(static bit => bit == '0' ? '1' : '0'))));
        catalog.AddOperator("<<(bit, int4) bit", static (arguments, _) => SqlValue.From(Shift(arguments[0].Text, arguments[1].Integer)));
        catalog.AddOperator(">>(bit, int4) bit", static (arguments, _) => SqlValue.From(Shift(arguments[0].Text, -arguments[1].Integer)));
        catalog.AddOperator("||(varbit, varbit) varbit",
            static (arguments, _) => SqlValue.From(arguments[0].Text + arguments[1].Text));
        catalog.Add("length(bit) int4", static (arguments, _) => SqlValue.From((long)arguments[0].Text.Length));
        catalog.Add("bit_length(bit) int4", static (arguments, _) => SqlValue.From((long)arguments[0].Text.Length));
        catalog.Add("octet_length(bit) int4", static (arguments, _) => SqlValue.From((arguments[0].Text.Length + 7) / 8L));
        catalog.Add("bit_count(bit) int8", static (arguments, _) => SqlValue.From(arguments[0].Text.LongCount(static bit => bit == '1')));
        catalog.Add("position(bit, bit) int4",
            static (arguments, _) => SqlValue.From(
                arguments[0].Text.Length == 0 ? 0 : arguments[0].Text.IndexOf(arguments[1].Text, StringComparison.Ordinal) + 1L));
        catalog.Add("substring(bit, int4, int4?) bit", static (arguments, _) => SqlValue.From(Slice(
            arguments[0].Text, arguments[1].Integer, arguments.Length > 2 ? arguments[2].Integer : long.MaxValue)));
        catalog.Add("overlay(bit, bit, int4, int4?) bit", static (arguments, _) =>
        {
            (string bits, string replacement, long start) = (arguments[0].Text, arguments[1].Text, arguments[2].Integer);
            long length = arguments.Length > 3 ? arguments[3].Integer : replacement.Length;
            return start > 0
                ? SqlValue.From(Slice(bits, 1, start - 1) + replacement + Slice(bits, start + length, long.MaxValue))
                : throw new SqlException(SqlState.SubstringError, "negative substring length not allowed");
        });
        catalog.Add("get_bit(bit, int4) int4", static (arguments, _) =>
            SqlValue.From(arguments[0].Text[CheckIndex(arguments[1].Integer, arguments[0].Text)] - (long)'0'));
        catalog.Add("set_bit(bit, int4, int4) bit", static (arguments, _) =>
        {
            char[] bits = arguments[0].Text.ToCharArray();
            bits[CheckIndex(arguments[1].Integer, arguments[0].Text)] = (char)('0' + CheckBit(arguments[2].Integer));
            return SqlValue.From(new string(bits));
        });
    }

    private static void AddPairs(FunctionCatalog catalog)
    {
        (string Symbol, string Name, Func<bool, bool, bool> Combine)[] all =
        [
            ("&", "AND", static (left, right) => left && right), ("|", "OR", static (left, right) => left || right),
            ("#", "XOR", static (left, right) => left != right),
        ];
        foreach ((string symbol, string name, Func<bool, bool, bool> combine) in all)
        {
            catalog.AddOperator($"{symbol}(bit, bit) bit", (arguments, _) => SqlValue.From(Combine(arguments[0].Text, arguments[1].Text)));
            catalog.AddAggregate($"bit_{name.ToLowerInvariant()}(bit) bit", _ => () => new Fold<string?>(null,
                (bits, arguments, _) => bits is null ? arguments[0].Text : Combine(bits, arguments[0].Text),
                static (bits, _) => bits is null ? SqlValue.Null : SqlValue.From(bits)));

            string Combine(string left, string right) => left.Length == right.Length
                ? string.Concat(left.Select((bit, i) => combine(bit == '1', right[i] == '1') ? '1' : '0'))
                : throw new SqlException(SqlState.StringLengthMismatch, $"cannot {name} bit strings of different sizes");
        }
    }

    /// <summary>Shifts left, or right if the distance is negative. Bits that are shifted out are lost.</summary>
    private static string Shift(string bits, long distance)
    {
        int count = (int)Math.Min(Math.Abs(distance), bits.Length);
        string zeros = new('0', count);
        return distance >= 0 ? bits[count..] + zeros : zeros + bits[..^count];
    }

    private static string Slice(string bits, long start, long length)
    {
        (int first, int end) = Texts.Clip(bits.Length, start, length);
        return bits[first..end];
    }

    private static int CheckIndex(long index, string bits) => index >= 0 && index < bits.Length
        ? (int)index
        : throw new SqlException(SqlState.ArraySubscriptError, $"bit index {index} out of valid range (0..{bits.Length - 1})");

    public static long CheckBit(long bit) =>
        bit is 0 or 1 ? bit : throw new SqlException(SqlState.InvalidParameterValue, "new bit must be 0 or 1");

    // ---- casts

    /// <summary>Converts an integer to a bit string of a given length: its lowest bits, sign-extended if necessary.</summary>
    public static SqlValue FromInteger(long value, int modifier)
    {
        int length = Math.Max(modifier, 1);
        return SqlValue.From(string.Concat(Enumerable.Range(1, length).Select(
            place => (value >> Math.Min(length - place, 63) & 1) == 1 ? '1' : '0')));
    }

    public static SqlValue ToInteger(string bits, int width, SqlType type)
    {
        if (bits.Length > width)
            throw new SqlException(SqlState.NumberOutOfRange, $"{type} out of range");
        long value = bits.Aggregate(0L, static (sum, bit) => (sum << 1) | (bit == '1' ? 1L : 0L));
        return SqlValue.From(width == 32 ? (int)value : value);
    }

    /// <summary>
    /// Applies a length modifier. An explicit cast truncates or pads with zeros on the right. Otherwise a wrong length is an error.
    /// </summary>
    public static SqlValue Fit(string bits, int length, bool isExplicit, bool isVarying)
    {
        if (bits.Length == length || (isVarying && bits.Length < length))
            return SqlValue.From(bits);
        if (isExplicit)
            return SqlValue.From(bits.Length > length ? bits[..length] : bits.PadRight(length, '0'));
        throw isVarying
            ? new SqlException(SqlState.StringTooLong, $"bit string too long for type bit varying({length})")
            : new SqlException(SqlState.StringLengthMismatch, $"bit string length {bits.Length} does not match type bit({length})");
    }
}
