using System.Globalization;
using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>
/// A <c>numeric</c> value: an arbitrary-precision decimal that keeps its scale as in PostgreSQL. 12.50 equals 12.5 but prints differently.
/// </summary>
/// <remarks><code>
/// value = digits / 10^scale
/// up to 18 digits   Bits = digits, Reference = a Scale shared by all numbers of that scale, so nothing is allocated
/// more digits       Reference = Large, with a BigInteger
/// NaN, infinities   Reference = Special
/// </code>
/// Clients see the scale of a result, so each operation follows PostgreSQL's rule for it.
/// </remarks>
internal readonly struct SqlNumeric : IComparable<SqlNumeric>, IEquatable<SqlNumeric>
{
    /// <summary>The maximum scale that is chosen for an inexact result, such as a quotient.</summary>
    public const int ScaleMax = 1000;

    /// <summary>The maximum number of digits before and after the decimal point.</summary>
    public const int DigitsBeforePointMax = 131_072, PlacesMax = 16_383;

    private const int SharedScaleCount = 64;
    private const double LogErrorMax = 1e-7, DoubleLogMax = 400;

    private static readonly Scale[] s_scales = [.. Enumerable.Range(0, SharedScaleCount).Select(scale => new Scale(scale))];
    private static readonly BigInteger[] s_powers = [.. Enumerable.Range(0, SharedScaleCount).Select(power => BigInteger.Pow(10, power))];
    private static readonly long[] s_smallPowers = [.. s_powers.TakeWhile(power => power <= long.MaxValue).Select(power => (long)power)];
    private static readonly Special s_nan = new(2, "NaN");
    private static readonly Special s_infinity = new(1, "Infinity");
    private static readonly Special s_negativeInfinity = new(-1, "-Infinity");

    internal SqlNumeric(long bits, object reference)
    {
        Bits = bits;
        Reference = reference;
    }

    public static SqlNumeric Zero => new(0, s_scales[0]);

    public static SqlNumeric NaN => new(0, s_nan);

    public static SqlNumeric Infinity => new(0, s_infinity);

    public static SqlNumeric NegativeInfinity => new(0, s_negativeInfinity);

    internal long Bits { get; }

    internal object Reference { get; }

    public bool IsNaN => ReferenceEquals(Reference, s_nan);

    public bool IsFinite => Reference is not Special;

    /// <summary>Whether the digits are in a BigInteger instead of <see cref="Bits"/>.</summary>
    public bool IsLarge => Reference is Large;

    /// <summary>Whether the number is finite, and all its digits are in <see cref="Bits"/>.</summary>
    public bool IsSmall => Reference is Scale;

    /// <summary>The scale: the number of digits after the decimal point.</summary>
    public int DecimalPlaces => Reference is Scale scale ? scale.Places : Reference is Large large ? large.Places : 0;

    /// <summary>The unscaled value: 1250 for 12.50.</summary>
    public BigInteger Digits => Reference is Large large ? large.Digits : Bits;

    public int Sign => Reference switch
    {
        Scale => Math.Sign(Bits),
        Large large => large.Digits.Sign,
        Special special => Math.Sign(special.Order),
        _ => 0,
    };

    public static SqlNumeric Create(BigInteger digits, int places)
    {
        if (places < SharedScaleCount && digits >= long.MinValue && digits <= long.MaxValue)
            return new SqlNumeric((long)digits, s_scales[places]);
        return digits.GetBitLength() > DigitsBeforePointMax * 3.32 && CountDigits(BigInteger.Abs(digits)) - places > DigitsBeforePointMax
            ? throw Overflow() : new SqlNumeric(0, new Large(digits, places));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static SqlNumeric Create(long digits, int places) =>
        places < SharedScaleCount ? new SqlNumeric(digits, s_scales[places]) : CreateLarge(digits, places);

    private static SqlNumeric CreateLarge(long digits, int places) => Create((BigInteger)digits, places);

    public static SqlNumeric From(long value) => new(value, s_scales[0]);

    public static SqlException Overflow() => new(SqlState.NumberOutOfRange, "value overflows numeric format");

    // ---- arithmetic

    public static SqlNumeric operator +(SqlNumeric left, SqlNumeric right) =>
        TryAddSmall(left, right, out SqlNumeric sum) ? sum : AddAny(left, right);

    private static SqlNumeric AddAny(SqlNumeric left, SqlNumeric right)
    {
        if (!left.IsFinite || !right.IsFinite)
            return AddSpecial(left, right);
        int places = Math.Max(left.DecimalPlaces, right.DecimalPlaces);
        return Create(left.DigitsAt(places) + right.DigitsAt(places), places);
    }

    /// <summary>The fast path of addition. Returns false if an operand or the sum does not fit in <see cref="Bits"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool TryAddSmall(SqlNumeric left, SqlNumeric right, out SqlNumeric sum)
    {
        bool areSmall = ReferenceEquals(left.Reference, right.Reference) && left.Reference is Scale;
        if (!areSmall)
        {
            // Pass copies, because a variable whose address is taken cannot stay in registers.
            (SqlNumeric first, SqlNumeric second) = (left, right);
            (areSmall, left, right) = (TryAlign(ref first, ref second), first, second);
        }

        sum = new SqlNumeric(unchecked(left.Bits + right.Bits), left.Reference);
        return areSmall && ((left.Bits ^ sum.Bits) & (right.Bits ^ sum.Bits)) >= 0;
    }

    /// <summary>
    /// Brings both numbers to the same scale. Returns false and changes nothing if one would not fit in <see cref="Bits"/>.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static bool TryAlign(ref SqlNumeric left, ref SqlNumeric right)
    {
        if (left.Reference is not Scale first || right.Reference is not Scale second)
            return false;
        return ReferenceEquals(first, second)
            || (first.Places < second.Places ? TryExtend(ref left, first, second) : TryExtend(ref right, second, first));
    }

    private static bool TryExtend(ref SqlNumeric value, Scale from, Scale to)
    {
        int added = to.Places - from.Places;
        if (added >= s_smallPowers.Length || !TryMultiply(value.Bits, s_smallPowers[added], out long digits))
            return false;
        value = new SqlNumeric(digits, to);
        return true;
    }

    private static bool TryMultiply(long left, long right, out long product) => Math.BigMul(left, right, out product) == product >> 63;

    private static SqlNumeric AddSpecial(SqlNumeric left, SqlNumeric right)
    {
        if (left.IsNaN || right.IsNaN || (!left.IsFinite && !right.IsFinite && left.Reference != right.Reference))
            return NaN;
        return left.IsFinite ? right : left;
    }

    public static SqlNumeric operator -(SqlNumeric left, SqlNumeric right) => left + -right;

    public static SqlNumeric operator -(SqlNumeric value)
    {
        if (value is { Reference: Scale, Bits: not long.MinValue })
            return new SqlNumeric(-value.Bits, value.Reference);
        return NegateAny(value);
    }

    private static SqlNumeric NegateAny(SqlNumeric value)
    {
        if (value.IsFinite)
            return Create(-value.Digits, value.DecimalPlaces);
        return value.IsNaN ? value : value.Sign > 0 ? NegativeInfinity : Infinity;
    }

    public static SqlNumeric operator *(SqlNumeric left, SqlNumeric right)
    {
        if (left.Reference is Scale first && right.Reference is Scale second && TryMultiply(left.Bits, right.Bits, out long product))
            return Create(product, first.Places + second.Places);
        return MultiplyAny(left, right);
    }

    private static SqlNumeric MultiplyAny(SqlNumeric left, SqlNumeric right)
    {
        if (left.IsFinite && right.IsFinite)
        {
            SqlNumeric exact = Create(left.Digits * right.Digits, left.DecimalPlaces + right.DecimalPlaces);
            return exact.DecimalPlaces > PlacesMax ? exact.Round(PlacesMax) : exact;
        }

        return left.IsNaN || right.IsNaN || left.Sign == 0 || right.Sign == 0 ? NaN : left.Sign == right.Sign ? Infinity : NegativeInfinity;
    }

    public static SqlNumeric operator /(SqlNumeric left, SqlNumeric right)
    {
        if (left.IsNaN || right.IsNaN)
            return NaN;
        if (right.Sign == 0)
            throw new SqlException(SqlState.DivisionByZero, "division by zero");
        if (!left.IsFinite)
            return !right.IsFinite ? NaN : left.Sign == right.Sign ? Infinity : NegativeInfinity;
        return right.IsFinite ? Divide(left, right, PlacesOfQuotient(left, right)) : Zero;
    }

    /// <summary>Divides to the given scale, rounding half away from zero.</summary>
    public static SqlNumeric Divide(SqlNumeric left, SqlNumeric right, int places)
    {
        int shift = places + right.DecimalPlaces - left.DecimalPlaces;
        BigInteger dividend = shift >= 0 ? left.Digits * PowerOfTen(shift) : left.Digits;
        BigInteger divisor = shift >= 0 ? right.Digits : right.Digits * PowerOfTen(-shift);
        return Create(DivideRounded(dividend, divisor), places);
    }

    /// <summary>
    /// Chooses the scale of a quotient as PostgreSQL does: enough for 16 significant digits, and no less than either operand's scale. The
    /// scale moves in steps of four, because PostgreSQL computes in base 10,000.
    /// </summary>
    private static int PlacesOfQuotient(SqlNumeric left, SqlNumeric right)
    {
        (int leftWeight, int leftFirst) = left.LeadingDigit();
        (int rightWeight, int rightFirst) = right.LeadingDigit();
        int weight = leftWeight - rightWeight - (leftFirst <= rightFirst ? 1 : 0);
        int places = Math.Max(16 - (weight * 4), Math.Max(left.DecimalPlaces, right.DecimalPlaces));
        return Math.Clamp(places, 0, ScaleMax);
    }

    /// <summary>Returns the exponent and the value of the first digit in base 10,000: (0, 12) for 12.5, and (1, 3) for 30000.</summary>
    internal (int Weight, int First) LeadingDigit()
    {
        if (Sign == 0)
            return (0, 0);
        BigInteger digits = BigInteger.Abs(Digits);
        int exponent = CountDigits(digits) - DecimalPlaces - 1;
        int weight = (int)Math.Floor(exponent / 4.0);
        // Keep only the decimal digits that belong to the first base-10,000 digit.
        int shift = (weight * 4) + DecimalPlaces;
        return (weight, (int)(shift >= 0 ? digits / PowerOfTen(shift) : digits * PowerOfTen(-shift)));
    }

    /// <summary>Returns the remainder, which has the sign of the left operand.</summary>
    public static SqlNumeric operator %(SqlNumeric left, SqlNumeric right)
    {
        if (left.IsNaN || right.IsNaN)
            return NaN;
        if (right.Sign == 0)
            throw new SqlException(SqlState.DivisionByZero, "division by zero");
        if (!left.IsFinite)
            return NaN;
        if (!right.IsFinite)
            return left;
        int places = Math.Max(left.DecimalPlaces, right.DecimalPlaces);
        return Create(BigInteger.Remainder(left.DigitsAt(places), right.DigitsAt(places)), places);
    }

    /// <summary>Rounds half away from zero. A negative scale rounds to tens, hundreds and so on.</summary>
    public SqlNumeric Round(int places)
    {
        if (Reference is not Scale scale || places < 0 || (uint)(scale.Places - places) >= s_smallPowers.Length)
            return Shorten(places, static (digits, divisor) => DivideRounded(digits, divisor));
        long unit = s_smallPowers[scale.Places - places];
        (long whole, long rest) = Math.DivRem(Bits, unit);
        return Create(2 * Math.Abs(rest) >= unit ? whole + Math.Sign(rest) : whole, places);
    }

    public SqlNumeric Truncate(int places) => Shorten(places, static (digits, divisor) => digits / divisor);

    private SqlNumeric Shorten(int places, Func<BigInteger, BigInteger, BigInteger> divide)
    {
        if (!IsFinite)
            return this;
        places = Math.Clamp(places, -DigitsBeforePointMax, PlacesMax);
        if (places >= DecimalPlaces)
            return Create(DigitsAt(places), places);
        if (places < -CountDigits(BigInteger.Abs(Digits)) - 1)
            return Zero;
        BigInteger digits = divide(Digits, PowerOfTen(DecimalPlaces - places));
        return places >= 0 ? Create(digits, places) : Create(digits * PowerOfTen(-places), 0);
    }

    public SqlNumeric Abs() => Sign < 0 ? -this : this;

    public SqlNumeric Floor() => Truncate(0) is var whole && IsFinite && whole > this ? whole - From(1) : whole;

    public SqlNumeric Ceiling() => Truncate(0) is var whole && IsFinite && whole < this ? whole + From(1) : whole;

    private BigInteger DigitsAt(int places) => places == DecimalPlaces ? Digits : Digits * PowerOfTen(places - DecimalPlaces);

    internal static BigInteger DivideRounded(BigInteger dividend, BigInteger divisor)
    {
        BigInteger quotient = BigInteger.DivRem(dividend, divisor, out BigInteger rest);
        if (BigInteger.Abs(rest) * 2 >= BigInteger.Abs(divisor))
            quotient += dividend.Sign * divisor.Sign;
        return quotient;
    }

    internal static BigInteger PowerOfTen(int exponent) => exponent < s_powers.Length ? s_powers[exponent] : BigInteger.Pow(10, exponent);

    internal static int CountDigits(BigInteger positive)
    {
        if (positive.IsZero)
            return 1;

        // Computing a large power of ten takes milliseconds, so do it only if the logarithm is too close to an integer to decide.
        double log = BigInteger.Log10(positive);
        int nearest = (int)Math.Round(log);
        return Math.Abs(log - nearest) > LogErrorMax ? (int)log + 1 : positive >= PowerOfTen(nearest) ? nearest + 1 : nearest;
    }

    // ---- order

    /// <summary>Compares by value. As in PostgreSQL, NaN equals itself and is greater than every other value.</summary>
    public int CompareTo(SqlNumeric other)
    {
        SqlNumeric self = this;
        return TryAlign(ref self, ref other) ? self.Bits.CompareTo(other.Bits) : CompareAny(other);
    }

    private int CompareAny(SqlNumeric other)
    {
        if (!IsFinite || !other.IsFinite)
            return OrderOf(this).CompareTo(OrderOf(other));
        int places = Math.Max(DecimalPlaces, other.DecimalPlaces);
        return DigitsAt(places).CompareTo(other.DigitsAt(places));
    }

    private static int OrderOf(SqlNumeric value) => value.Reference is Special special ? special.Order : 0;

    public bool Equals(SqlNumeric other) => CompareTo(other) == 0;

    public override bool Equals(object? obj) => obj is SqlNumeric other && Equals(other);

    public override int GetHashCode()
    {
        if (Reference is Special special)
            return special.Order;
        SqlNumeric shortest = WithoutTrailingZeros();
        return shortest.IsLarge ? shortest.Digits.GetHashCode() : HashCode.Combine(shortest.Bits, shortest.DecimalPlaces);
    }

    public static bool operator <(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) < 0;

    public static bool operator >(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) > 0;

    public static bool operator <=(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) <= 0;

    public static bool operator >=(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) >= 0;

    public static bool operator ==(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) == 0;

    public static bool operator !=(SqlNumeric left, SqlNumeric right) => left.CompareTo(right) != 0;

    // ---- to and from other types

    public static SqlNumeric From(decimal value) => Create(DigitsOf(value), value.Scale);

    private static BigInteger DigitsOf(decimal value)
    {
        Span<int> parts = stackalloc int[4];
        decimal.GetBits(value, parts);
        BigInteger digits = ((BigInteger)(uint)parts[2] << 64) | ((BigInteger)(uint)parts[1] << 32) | (uint)parts[0];
        return value < 0 ? -digits : digits;
    }

    /// <summary>
    /// Converts a floating-point number, keeping only its reliable digits: 15 for <c>double precision</c> and 6 for <c>real</c>.
    /// </summary>
    public static SqlNumeric From(double value, int significantDigits)
    {
        if (double.IsNaN(value))
            return NaN;
        if (double.IsInfinity(value))
            return value > 0 ? Infinity : NegativeInfinity;
        return NumericText.Parse(value.ToString($"E{significantDigits - 1}", CultureInfo.InvariantCulture)).WithoutTrailingZeros();
    }

    /// <summary>Reduces the scale as far as possible: 12.500 becomes 12.5.</summary>
    public SqlNumeric WithoutTrailingZeros()
    {
        if (!IsFinite)
            return this;
        int places = DecimalPlaces;
        if (!IsLarge)
        {
            long bits = Bits;
            for (; places > 0 && bits % 10 == 0; places--)
                bits /= 10;
            return Create(bits, places);
        }

        BigInteger digits = Digits;
        for (int step = 1 << BitOperations.Log2((uint)places); step > 0; step /= 2)
        {
            if (step <= places && BigInteger.DivRem(digits, PowerOfTen(step), out BigInteger rest) is var shorter && rest.IsZero)
                (digits, places) = (shorter, places - step);
        }

        return Create(digits, places);
    }

    public double ToDouble() => Reference switch
    {
        Special special => special.Order switch { 2 => double.NaN, 1 => double.PositiveInfinity, _ => double.NegativeInfinity },

        // Both operands are exact as doubles, so only the division rounds.
        Scale scale when Bits is > -(1L << 53) and < 1L << 53 && scale.Places < s_smallPowers.Length =>
            (double)Bits / s_smallPowers[scale.Places],
        Large large when BigInteger.Log10(BigInteger.Abs(large.Digits)) - large.Places > DoubleLogMax => Sign * double.PositiveInfinity,
        _ => double.Parse(ToString(), CultureInfo.InvariantCulture),
    };

    /// <summary>Rounds half away from zero. Returns false for NaN and the infinities.</summary>
    public bool TryToInteger(out BigInteger value)
    {
        value = IsFinite ? Round(0).Digits : default;
        return IsFinite;
    }

    public override string ToString() => Reference is Special special ? special.Text : NumericText.Format(Digits, DecimalPlaces);

    private sealed record Scale(int Places);

    private sealed record Large(BigInteger Digits, int Places);

    private sealed record Special(int Order, string Text);
}
