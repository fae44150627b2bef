using System.Buffers;
using System.Numerics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>The order-preserving key encoding of numeric values of any precision.</summary>
/// <remarks><code>
/// first byte  70 -Infinity, 71 negative, 80 zero, 8F positive, 90 Infinity, 91 NaN
/// after 8F    | exponent, as an integer key | one byte for each pair of decimal digits: the pair's value + 2 | 01 |
///             The number is 0.pairs * 100^exponent, and trailing 00 pairs are left out.
/// after 71    the same bytes as for the absolute value, complemented
/// 12.5 = 12.50 = 8F 81 01 0E 34 01       -12.5 = 71 7E FE F1 CB FE       0.001 = 8F 7F 0C 01
/// </code></remarks>
internal static class NumericKey
{
    private const byte NegativeInfinity = 0x70;
    private const byte Negative = 0x71;
    private const byte Zero = 0x80;
    private const byte Positive = 0x8F;
    private const byte Infinity = 0x90;
    private const byte NaN = 0x91;
    private const byte End = 0x01;
    private const byte PairOffset = 2;

    public static void Append(ArrayBufferWriter<byte> key, SqlNumeric value)
    {
        if (!value.IsFinite || value.Sign == 0)
        {
            key.Write([value.IsNaN ? NaN : value.Sign == 0 ? Zero : value.Sign > 0 ? Infinity : NegativeInfinity]);
            return;
        }

        key.Write([value.Sign > 0 ? Positive : Negative]);
        int start = key.WrittenCount;
        ReadOnlySpan<char> digits = NumericText.DigitsOf(BigInteger.Abs(value.Digits), stackalloc char[NumericText.ShortDigitsMax]);
        int pointAt = digits.Length - value.DecimalPlaces;                     // digits before the point; if negative, zeros after it
        int exponent = (int)Math.Ceiling(pointAt / 2.0);
        digits = digits.TrimEnd('0');
        KeyEncoding.AppendInteger(key, exponent);
        for (int i = pointAt % 2 == 0 ? 0 : -1; i < digits.Length; i += 2)
            key.Write([(byte)((i < 0 ? 0 : (digits[i] - '0') * 10) + (i + 1 < digits.Length ? digits[i + 1] - '0' : 0) + PairOffset)]);
        key.Write([End]);
        if (value.Sign < 0)
            KeyEncoding.Complement(key, start);
    }

    /// <summary>Decodes a numeric with the smallest scale that represents it, because the key does not store the original scale.</summary>
    public static SqlNumeric Read(ref ReadOnlySpan<byte> key)
    {
        byte head = KeyEncoding.Take(ref key, 1)[0];
        switch (head)
        {
            case Zero:
                return SqlNumeric.Zero;
            case NaN:
                return SqlNumeric.NaN;
            case Infinity:
                return SqlNumeric.Infinity;
            case NegativeInfinity:
                return SqlNumeric.NegativeInfinity;
            case Positive:
                return ReadDigits(ref key);
            case Negative:
                byte[] complement = new byte[key.Length];
                for (int i = 0; i < complement.Length; i++)
                    complement[i] = (byte)~key[i];
                ReadOnlySpan<byte> rest = complement;
                SqlNumeric value = -ReadDigits(ref rest);
                key = key[^rest.Length..];
                return value;
            default:
                throw KeyEncoding.Corrupt();
        }
    }

    private static SqlNumeric ReadDigits(ref ReadOnlySpan<byte> key)
    {
        long exponent = KeyEncoding.ReadInteger(ref key);
        BigInteger digits = BigInteger.Zero;
        int count = 0;
        for (byte pair = KeyEncoding.Take(ref key, 1)[0]; pair != End; pair = KeyEncoding.Take(ref key, 1)[0])
        {
            digits = (digits * 100) + (pair - PairOffset);
            count++;
        }

        long places = 2 * (count - exponent);
        if (Math.Abs(places) > 1_000_000)
            throw KeyEncoding.Corrupt();
        return places >= 0
            ? SqlNumeric.Create(digits, (int)places).WithoutTrailingZeros()
            : SqlNumeric.Create(digits * SqlNumeric.PowerOfTen((int)-places), 0);
    }
}
