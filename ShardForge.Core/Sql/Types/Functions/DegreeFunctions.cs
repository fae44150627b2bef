namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Trigonometric functions in degrees, with exact results at the well-known angles. For example, <c>sind(30)</c> is exactly 0.5.
/// </summary>
/// <remarks>
/// Sine up to 30 degrees and cosine up to 60 are scaled by their computed values at those angles, which makes the end points exact. All
/// other angles are reduced to these ranges. The inverse functions are scaled in the same way.
/// </remarks>
internal static class DegreeFunctions
{
    private const double RadiansPerDegree = Math.PI / 180;

    private static readonly double s_sinOf30 = Math.Sin(30 * RadiansPerDegree);
    private static readonly double s_oneMinusCosOf60 = 1 - Math.Cos(60 * RadiansPerDegree);
    private static readonly double s_asinOfHalf = Math.Asin(0.5);
    private static readonly double s_acosOfHalf = Math.Acos(0.5);
    private static readonly double s_atanOfOne = Math.Atan(1);
    private static readonly double s_tanOf45 = SinUpTo90(45) / CosUpTo90(45);
    private static readonly double s_cotOf45 = CosUpTo90(45) / SinUpTo90(45);

    public static double Sin(double degrees)
    {
        (double folded, bool isBelow, bool _) = Fold(degrees);
        return (degrees < 0) != isBelow ? -SinUpTo90(folded) : SinUpTo90(folded);
    }

    public static double Cos(double degrees)
    {
        (double folded, bool _, bool isLeft) = Fold(degrees);
        return isLeft ? -CosUpTo90(folded) : CosUpTo90(folded);
    }

    public static double Tan(double degrees)
    {
        (double folded, bool isBelow, bool isLeft) = Fold(degrees);
        double tangent = SinUpTo90(folded) / CosUpTo90(folded) / s_tanOf45;
        bool isNegative = (degrees < 0) != isBelow != isLeft;
        return tangent == 0 ? 0 : isNegative ? -tangent : tangent;
    }

    public static double Cot(double degrees)
    {
        (double folded, bool isBelow, bool isLeft) = Fold(degrees);
        double cotangent = CosUpTo90(folded) / SinUpTo90(folded) / s_cotOf45;
        bool isNegative = (degrees < 0) != isBelow != isLeft;
        return cotangent == 0 ? 0 : isNegative ? -cotangent : cotangent;
    }

    public static double Asin(double value) => value >= 0 ? AsinOfPositive(value) : -AsinOfPositive(-value);

    public static double Acos(double value) => value >= 0 ? AcosOfPositive(value) : 90 + AsinOfPositive(-value);

    public static double Atan(double value) => Math.Atan(value) / s_atanOfOne * 45;

    public static double Atan2(double y, double x) => Math.Atan2(y, x) / s_atanOfOne * 45;

    private static double AsinOfPositive(double value) =>
        value <= 0.5 ? Math.Asin(value) / s_asinOfHalf * 30 : 90 - (Math.Acos(value) / s_acosOfHalf * 60);

    private static double AcosOfPositive(double value) =>
        value <= 0.5 ? 90 - (Math.Asin(value) / s_asinOfHalf * 30) : Math.Acos(value) / s_acosOfHalf * 60;

    /// <summary>
    /// Reduces an angle to the first quadrant, and tells whether it was in the lower half and in the left half of the circle.
    /// </summary>
    private static (double Folded, bool IsBelow, bool IsLeft) Fold(double degrees)
    {
        degrees = Math.Abs(degrees % 360);
        bool isBelow = degrees > 180;
        if (isBelow)
            degrees = 360 - degrees;
        return degrees > 90 ? (180 - degrees, isBelow, true) : (degrees, isBelow, false);
    }

    private static double SinUpTo90(double degrees) => degrees <= 30 ? SinUpTo30(degrees) : CosUpTo60(90 - degrees);

    private static double CosUpTo90(double degrees) => degrees <= 60 ? CosUpTo60(degrees) : SinUpTo30(90 - degrees);

    private static double SinUpTo30(double degrees) => Math.Sin(degrees * RadiansPerDegree) / s_sinOf30 / 2;

    private static double CosUpTo60(double degrees) => 1 - ((1 - Math.Cos(degrees * RadiansPerDegree)) / s_oneMinusCosOf60 / 2);
}
