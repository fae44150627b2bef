using System.Globalization;
using System.Numerics;

namespace ShardForge.Sql.Types.Formats;

/// <summary>Finds the shortest decimal that is nearer to a float than to any other, which is what PostgreSQL prints.</summary>
/// <remarks>
/// .NET also accepts a decimal that lies exactly halfway to the next float, if parsing rounds it back: it prints the real 50001008 as
/// 5.000101E+07, although 50001012 is a real too. And for a few powers of two, such as 2^-25, it prints the float below. Those numbers
/// are computed exactly, and all others are left to .NET.
/// </remarks>
internal static class ShortestDigits
{
    private const int DoubleBits = 53, SingleBits = 24;

    // A halfway point is an odd number of 54 bits times a power of two, so it ends in at most 23 zeros. From here on it has over 17 digits.
    private const double HalfwayEnd = 1e42;

    public static string Of(double value) => Of(value, DoubleBits);

    public static string Of(float value) => Of(value, SingleBits);

    private static string Of<T>(T value, int bits) where T : IBinaryFloatingPointIeee754<T>
    {
        string text = value.ToString("R", CultureInfo.InvariantCulture);
        if (!T.IsNormal(value))
            return text;

        // The size is the mantissa times two to the power of the exponent.
        int exponent = T.ILogB(value) + 1 - bits;
        long mantissa = long.CreateTruncating(T.ScaleB(T.Abs(value), -exponent));
        bool isSuspect = long.IsPow2(mantissa) ? exponent > 0 || T.Parse(text, CultureInfo.InvariantCulture) != value
            : exponent > 0 && mantissa % 5 is 2 or 3 && double.CreateTruncating(T.Abs(value)) < HalfwayEnd;
        return isSuspect ? (T.IsNegative(value) ? "-" : "") + Compute(mantissa, exponent) : text;
    }

    private static string Compute(long mantissa, int exponent)
    {
        // Counting in units of 10^-scale makes a quarter of the step between two floats an integer. Below a power of two, the step is half.
        int scale = Math.Max(0, 2 - exponent);
        BigInteger quarter = BigInteger.Pow(5, scale) << (exponent - 2 + scale), exact = quarter * 4 * mantissa;
        BigInteger low = exact - (long.IsPow2(mantissa) ? quarter : quarter * 2), high = exact + (quarter * 2), unit = 1;
        for (; ((low / (unit * 10)) + 1) * unit * 10 < high; scale--)
            unit *= 10;
        BigInteger digits = BigInteger.DivRem(exact, unit, out BigInteger rest);
        if (rest * 2 > unit || (rest * 2 == unit && !digits.IsEven))
            digits++;
        return string.Create(CultureInfo.InvariantCulture, $"{BigInteger.Clamp(digits, (low / unit) + 1, (high - 1) / unit)}E{-scale}");
    }
}
