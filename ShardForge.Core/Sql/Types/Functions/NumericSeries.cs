using System.Numerics;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Square roots, exponentials, logarithms and powers of numerics, correct to the last digit of the scale that PostgreSQL chooses.
/// </summary>
/// <remarks>
/// The calculations use fixed-point integers with guard digits. A result has at least 16 significant digits, and never a smaller scale than
/// an argument.
/// </remarks>
internal static class NumericSeries
{
    private const int SignificantDigits = 16;
    private const int GuardDigits = 12;

    /// <summary>The largest argument of exp. PostgreSQL has the same limit, and larger results would take too long.</summary>
    private const int ArgumentMax = 6000;

    private const double LogOfE = 0.43429448190325182765;

    /// <summary>The digits with which PostgreSQL estimates a result. Close to a power of ten, they decide its scale.</summary>
    private const double ShortLogOfE = 0.434294481903252;

    public static SqlNumeric Sqrt(SqlNumeric value)
    {
        if (value.Sign < 0)
            throw new SqlException(SqlState.InvalidArgumentForPower, "cannot take square root of a negative number");
        if (!value.IsFinite)
            return value;
        return Sqrt(value, ToPlaces(SignificantDigits - ((value.LeadingDigit().Weight * 2) + 1), value.DecimalPlaces));
    }

    /// <summary>Returns the square root of a finite, non-negative value with a given scale.</summary>
    public static SqlNumeric Sqrt(SqlNumeric value, int places)
    {
        BigInteger square = Shift(value.Digits, (2 * (places + 1)) - value.DecimalPlaces);
        return SqlNumeric.Create(Root(square), places + 1).Round(places);
    }

    private static BigInteger Root(BigInteger square)
    {
        if (square.IsZero)
            return square;
        // Starting from the root of the upper half of the bits, Newton's method needs only two or three steps.
        int bits = (int)square.GetBitLength();
        BigInteger root = bits <= 128 ? BigInteger.One << ((bits + 1) / 2) : (Root(square >> (bits / 4 * 2)) + 1) << (bits / 4);
        while (true)
        {
            BigInteger next = (root + (square / root)) >> 1;
            if (next >= root)
                return root;
            root = next;
        }
    }

    /// <remarks>See <see cref="EvaluationContext.KeepsFormerResults"/> for <paramref name="isFormer"/>.</remarks>
    public static SqlNumeric Exp(SqlNumeric value, bool isFormer, CancellationToken cancellationToken)
    {
        if (!value.IsFinite)
            return value.IsNaN || value.Sign > 0 ? value : SqlNumeric.Zero;
        if (value.ToDouble() >= ArgumentMax)
            throw SqlNumeric.Overflow();
        double magnitude = Math.Max(value.ToDouble(), -ArgumentMax) * (isFormer ? LogOfE : ShortLogOfE);
        int places = ToPlaces(SignificantDigits - (int)magnitude, value.DecimalPlaces);
        int digits = places + GuardDigits + Math.Max((int)magnitude, 0);
        BigInteger result = ExpFixed(Shift(value.Digits, digits - value.DecimalPlaces), digits, cancellationToken);
        return SqlNumeric.Create(result, digits).Round(places);
    }

    public static SqlNumeric Ln(SqlNumeric value, CancellationToken cancellationToken)
    {
        CheckLogarithm(value);
        if (!value.IsFinite)
            return value;
        int places = ToPlaces(SignificantDigits - WeightOfLn(value), value.DecimalPlaces);
        int digits = places + GuardDigits;
        return SqlNumeric.Create(LnFixed(value, digits, cancellationToken), digits).Round(places);
    }

    public static SqlNumeric Log(SqlNumeric @base, SqlNumeric value, CancellationToken cancellationToken)
    {
        if (@base.IsNaN || value.IsNaN)
            return SqlNumeric.NaN;
        CheckLogarithm(@base);
        CheckLogarithm(value);
        if (!@base.IsFinite || !value.IsFinite)
            return @base.IsFinite ? SqlNumeric.Infinity : value.IsFinite ? SqlNumeric.Zero : SqlNumeric.NaN;
        int places = ToPlaces(SignificantDigits - (WeightOfLn(value) - WeightOfLn(@base)),
            Math.Max(@base.DecimalPlaces, value.DecimalPlaces));

        // A small divisor's error is amplified by the square of its reciprocal, so it needs extra digits.
        int digits = places + GuardDigits + 8 + (2 * Math.Max(-WeightOfLn(@base), 0));
        BigInteger divisor = LnFixed(@base, digits, cancellationToken);
        if (divisor.IsZero)
            throw new SqlException(SqlState.DivisionByZero, "division by zero");
        return SqlNumeric.Create(Shift(LnFixed(value, digits, cancellationToken), digits) / divisor, digits).Round(places);
    }

    private static void CheckLogarithm(SqlNumeric value)
    {
        if (value.Sign <= 0 && !value.IsNaN)
        {
            string what = value.Sign == 0 ? "zero" : "a negative number";
            throw new SqlException(SqlState.InvalidArgumentForLogarithm, $"cannot take logarithm of {what}");
        }
    }

    /// <remarks>See <see cref="EvaluationContext.KeepsFormerResults"/> for <paramref name="isFormer"/>.</remarks>
    public static SqlNumeric Power(SqlNumeric @base, SqlNumeric exponent, bool isFormer, CancellationToken cancellationToken)
    {
        SqlNumeric one = SqlNumeric.From(1);
        if (@base.IsNaN || exponent.IsNaN)
            return @base == one || (exponent.IsFinite && exponent.Sign == 0) ? one : SqlNumeric.NaN;
        if (@base.Sign == 0 && exponent.Sign < 0)
            throw new SqlException(SqlState.InvalidArgumentForPower, "zero raised to a negative power is undefined");
        bool isWhole = exponent.IsFinite && exponent.Truncate(0) == exponent;
        if (@base.Sign < 0 && !isWhole && exponent.IsFinite)
            throw new SqlException(SqlState.InvalidArgumentForPower,
                "a negative number raised to a non-integer power yields a complex result");
        if (!@base.IsFinite || !exponent.IsFinite)
            return PowerOfInfinity(@base, exponent);

        int placesMin = Math.Max(@base.DecimalPlaces, exponent.DecimalPlaces);
        bool isInt32 = isWhole && exponent >= SqlNumeric.From(int.MinValue) && exponent <= SqlNumeric.From(int.MaxValue);
        if (@base.Sign == 0)
            return (exponent.Sign == 0 ? one : SqlNumeric.Zero).Round(ToPlaces(SignificantDigits, isInt32 && !isFormer ? placesMin : 0));
        bool isNegative = @base.Sign < 0 && !exponent.Truncate(0).Digits.IsEven;
        double magnitude = MagnitudeOfPower(@base.Abs(), exponent);
        double magnitudeMax = isInt32 ? SqlNumeric.DigitsBeforePointMax : ArgumentMax * LogOfE;
        if (magnitude > magnitudeMax)
            throw SqlNumeric.Overflow();
        double estimate = isFormer ? isInt32 ? 0 : magnitude
            : isInt32 ? EstimateWholePower(@base.Abs(), exponent) : EstimatePower(@base.Abs(), exponent, cancellationToken);
        int places = ToPlaces(SignificantDigits - (int)Math.Max(estimate, -100_000), placesMin);
        if (magnitude < -places - 1)
            return SqlNumeric.Create(BigInteger.Zero, places);
        if (isInt32)
            return PowerByWhole(@base, exponent.Truncate(0).Digits, places, (int)magnitude, cancellationToken);

        if (@base.Abs() == one)
            return (isNegative ? -one : one).Round(places);

        // The exponent multiplies the error of the logarithm.
        int exponentDigits = Math.Max(SqlNumeric.CountDigits(BigInteger.Abs(exponent.Digits)) - exponent.DecimalPlaces, 0);
        int digits = places + GuardDigits + Math.Max((int)magnitude, 0) + 10;
        BigInteger ln = LnFixed(@base.Abs(), digits + exponentDigits, cancellationToken);
        BigInteger size = ExpFixed(Shift(ln * exponent.Digits, -exponent.DecimalPlaces - exponentDigits), digits, cancellationToken);
        return SqlNumeric.Create(isNegative ? -size : size, digits).Round(places);
    }

    /// <summary>Estimates the base-10 logarithm of a whole power, from the first four base-10,000 digits of its base.</summary>
    /// <remarks>The estimate sets the scale, so at a power of ten it has to fall on the same side as PostgreSQL's.</remarks>
    private static double EstimateWholePower(SqlNumeric positive, SqlNumeric exponent)
    {
        int dropped = (positive.LeadingDigit().Weight - 3) * 4;
        return exponent.ToDouble() * (Math.Log10((double)Shift(positive.Digits, -positive.DecimalPlaces - dropped)) + dropped);
    }

    /// <summary>Does the same for any other power, for which PostgreSQL uses a logarithm of eight significant digits.</summary>
    private static double EstimatePower(SqlNumeric positive, SqlNumeric exponent, CancellationToken cancellationToken)
    {
        int places = Math.Max(8 - WeightOfLn(positive), 0);
        SqlNumeric ln = SqlNumeric.Create(LnFixed(positive, places + GuardDigits, cancellationToken), places + GuardDigits).Round(places);
        return (ln * exponent).Round(places).ToDouble() * ShortLogOfE;
    }

    // Estimates the base-10 logarithm of the result. A base close to 1 is handled separately, because a double would lose the difference.
    private static double MagnitudeOfPower(SqlNumeric positive, SqlNumeric exponent)
    {
        const double Close = 1e-5;
        SqlNumeric distance = positive - SqlNumeric.From(1);
        return distance.ToDouble() is > -Close and < Close and double small
            ? (distance * exponent).ToDouble() * (1 - (small / 2)) * LogOfE : exponent.ToDouble() * LogTen(positive);
    }

    /// <summary>
    /// Exponentiation by squaring, truncated to the digits that the result needs. The exact power of a long number could take minutes.
    /// </summary>
    private static SqlNumeric PowerByWhole(
        SqlNumeric @base, BigInteger exponent, int places, int magnitude, CancellationToken cancellationToken)
    {
        int digitsMax = Math.Abs(magnitude) + places + GuardDigits + SqlNumeric.CountDigits(BigInteger.Abs(exponent)) + 4;
        (BigInteger Digits, BigInteger Places) result = (BigInteger.One, BigInteger.Zero);
        (BigInteger Digits, BigInteger Places) square = (@base.Digits, @base.DecimalPlaces);
        for (BigInteger rest = BigInteger.Abs(exponent); !rest.IsZero; rest >>= 1)
        {
            if (!rest.IsEven)
                result = Cut((result.Digits * square.Digits, result.Places + square.Places), digitsMax, cancellationToken);
            if (!rest.IsOne)
                square = Cut((square.Digits * square.Digits, square.Places * 2), digitsMax, cancellationToken);
        }

        // Places may be negative here, if digits before the decimal point were truncated.
        if (exponent.Sign < 0)
            return SqlNumeric.Create(SqlNumeric.DivideRounded(SqlNumeric.PowerOfTen((int)(result.Places + places)), result.Digits), places);
        return SqlNumeric.Create(SqlNumeric.DivideRounded(Shift(result.Digits, (int)(places + 1 - result.Places)), 10), places);
    }

    private static (BigInteger Digits, BigInteger Places) Cut(
        (BigInteger Digits, BigInteger Places) number, int digitsMax, CancellationToken cancellationToken)
    {
        ThrowIfCancelled(number.Digits, cancellationToken);
        int extra = SqlNumeric.CountDigits(BigInteger.Abs(number.Digits)) - digitsMax;
        return extra <= 0 ? number : (number.Digits / SqlNumeric.PowerOfTen(extra), number.Places - extra);
    }

    private static SqlNumeric PowerOfInfinity(SqlNumeric @base, SqlNumeric exponent)
    {
        // A double would lose the distance of a base from 1, and the last digit of a long exponent.
        double size = !@base.IsFinite ? double.PositiveInfinity : 1 + (@base.Abs().CompareTo(SqlNumeric.From(1)) / 2.0);
        double times = !exponent.IsFinite ? exponent.ToDouble() : exponent.Sign * (exponent.Truncate(0).Digits.IsEven ? 2 : 1);
        double result = Math.Pow(@base.Sign < 0 ? -size : size, times);
        return double.IsFinite(result) ? SqlNumeric.From((long)result) : result > 0 ? SqlNumeric.Infinity : SqlNumeric.NegativeInfinity;
    }

    // A call with short operands always completes, because constant folding runs with a token that is already cancelled.
    private static void ThrowIfCancelled(BigInteger operand, CancellationToken cancellationToken)
    {
        const int ShortBitsMax = 2_048;
        if (cancellationToken.IsCancellationRequested && operand.GetBitLength() > ShortBitsMax)
            cancellationToken.ThrowIfCancellationRequested();
    }

    private static int ToPlaces(int wanted, int placesMin) => Math.Clamp(Math.Max(wanted, placesMin), 0, SqlNumeric.ScaleMax);

    private static double LogTen(SqlNumeric positive) => BigInteger.Log10(positive.Digits) - positive.DecimalPlaces;

    /// <summary>Returns the decimal exponent of the natural logarithm, truncated towards zero like PostgreSQL's estimate.</summary>
    private static int WeightOfLn(SqlNumeric value)
    {
        SqlNumeric distance = value - SqlNumeric.From(1);
        if (distance.Sign == 0)
            return 0;
        double ln = LogTen(value) / LogOfE;
        if (Math.Abs(distance.ToDouble()) > 0.1)
            return (int)Math.Log10(Math.Abs(ln));
        (int weight, int first) = distance.Abs().LeadingDigit();
        return (weight * 4) + (int)Math.Log10(first);
    }

    private static BigInteger Shift(BigInteger digits, int places) =>
        places >= 0 ? digits * SqlNumeric.PowerOfTen(places) : digits / SqlNumeric.PowerOfTen(-places);

    /// <summary>
    /// Computes exp in fixed point. The argument is halved until the Taylor series converges quickly, and the result is squared once for
    /// each halving.
    /// </summary>
    private static BigInteger ExpFixed(BigInteger value, int digits, CancellationToken cancellationToken)
    {
        BigInteger one = SqlNumeric.PowerOfTen(digits);
        int halvings = (int)Math.Max(0, BigInteger.Abs(value).GetBitLength() - one.GetBitLength() + 8);
        int extra = (halvings / 3) + 5;
        BigInteger unit = one * SqlNumeric.PowerOfTen(extra);
        BigInteger part = (value * SqlNumeric.PowerOfTen(extra)) >> halvings;
        BigInteger sum = unit;
        BigInteger term = unit;
        for (int i = 1; !term.IsZero && i < 10_000; i++)
        {
            ThrowIfCancelled(unit, cancellationToken);
            term = term * part / unit / i;
            sum += term;
            if (BigInteger.Abs(term) <= 1)
                break;
        }

        for (int i = 0; i < halvings; i++)
            sum = sum * sum / unit;
        return sum / SqlNumeric.PowerOfTen(extra);
    }

    /// <summary>
    /// Computes ln in fixed point. Repeated square roots bring the number near 1, where <c>ln x = 2 atanh((x - 1) / (x + 1))</c> needs few
    /// terms.
    /// </summary>
    private static BigInteger LnFixed(SqlNumeric value, int digits, CancellationToken cancellationToken)
    {
        const int Roots = 8;
        int exponent = SqlNumeric.CountDigits(value.Digits) - value.DecimalPlaces - 1;
        int places = digits + 10;
        BigInteger unit = SqlNumeric.PowerOfTen(places);
        BigInteger mantissa = Shift(value.Digits, places - value.DecimalPlaces - exponent);
        BigInteger result = LnNearOne(mantissa, unit, Roots, cancellationToken)
            + (exponent == 0 ? 0 : exponent * LnNearOne(10 * unit, unit, Roots, cancellationToken));
        return result / SqlNumeric.PowerOfTen(10);
    }

    private static BigInteger LnNearOne(BigInteger value, BigInteger unit, int roots, CancellationToken cancellationToken)
    {
        for (int i = 0; i < roots; i++)
        {
            ThrowIfCancelled(unit, cancellationToken);
            value = Root(value * unit);
        }

        BigInteger ratio = (value - unit) * unit / (value + unit);
        BigInteger square = ratio * ratio / unit;
        BigInteger sum = BigInteger.Zero;
        for (int i = 1; !ratio.IsZero; i += 2)
        {
            ThrowIfCancelled(unit, cancellationToken);
            sum += ratio / i;
            ratio = ratio * square / unit;
        }

        return sum << (roots + 1);
    }
}
