using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Constructs and compares points, and the boxes and circles around them (section 9.11 of PostgreSQL's manual).</summary>
internal static class PointFunctions
{
    // Coordinates that differ by no more than this are the same.
    private const double Tolerance = 1e-6;

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("point(float8, float8) point", static (arguments, _) => PointFormat.Create(arguments[0].Float, arguments[1].Float));
        catalog.AddOperator("<->(point, point) float8", static (arguments, _) =>
            SqlValue.From(Distance(ShapeFormat.Of(arguments[0]), ShapeFormat.Of(arguments[1]))));
        catalog.AddOperator("~=(point, point) bool", static (arguments, _) => SqlValue.From(AreSame(arguments[0], arguments[1])));
        catalog.AddOperator("<>(point, point) bool", static (arguments, _) => SqlValue.From(!AreSame(arguments[0], arguments[1])));
        catalog.Add("box(point, point) box", static (arguments, _) => ShapeFormat.CreateBox(CoordinatesOf(arguments)));
        catalog.Add("lseg(point, point) lseg", static (arguments, _) => ShapeFormat.Create(CoordinatesOf(arguments)));
        catalog.Add("circle(point, float8) circle", static (arguments, _) => arguments[1].Float < 0
            ? throw SqlException.NotSupported("A circle with a negative radius")
            : ShapeFormat.Create([.. ShapeFormat.Of(arguments[0]), arguments[1].Float]));
        AddTest(catalog, "&&(box, box)", static (one, other) =>
            IsAtMost(one[2], other[0]) && IsAtMost(other[2], one[0]) && IsAtMost(one[3], other[1]) && IsAtMost(other[3], one[1]));
        AddTest(catalog, "&&(circle, circle)", static (one, other) => IsAtMost(Distance(one, other), one[2] + other[2]));
        AddContainment(catalog, "box", "box", static (outer, inner) =>
            IsAtMost(inner[0], outer[0]) && IsAtMost(inner[1], outer[1]) && IsAtMost(outer[2], inner[2]) && IsAtMost(outer[3], inner[3]));
        AddContainment(catalog, "circle", "circle", static (outer, inner) => IsAtMost(Distance(outer, inner), outer[2] - inner[2]));

        // PostgreSQL allows no tolerance for a point.
        AddContainment(catalog, "box", "point",
            static (box, at) => at[0] <= box[0] && at[1] <= box[1] && at[0] >= box[2] && at[1] >= box[3]);
        AddContainment(catalog, "circle", "point", static (circle, point) => Distance(circle, point) <= circle[2]);
    }

    private static void AddContainment(FunctionCatalog catalog, string outer, string inner, Func<double[], double[], bool> contains)
    {
        AddTest(catalog, $"@>({outer}, {inner})", contains);
        AddTest(catalog, $"<@({inner}, {outer})", (left, right) => contains(right, left));
    }

    private static void AddTest(FunctionCatalog catalog, string signature, Func<double[], double[], bool> test) => catalog.AddOperator(
        $"{signature} bool", (arguments, _) => SqlValue.From(test(ShapeFormat.Of(arguments[0]), ShapeFormat.Of(arguments[1]))));

    private static double[] CoordinatesOf(ReadOnlySpan<SqlValue> pair) => [.. ShapeFormat.Of(pair[0]), .. ShapeFormat.Of(pair[1])];

    private static bool IsAtMost(double value, double limit) => value <= limit + Tolerance;

    private static double Distance(double[] left, double[] right)
    {
        ((double X, double Y) from, (double X, double Y) to) = ((left[0], left[1]), (right[0], right[1]));
        (double width, double height) = (Math.Abs(from.X - to.X), Math.Abs(from.Y - to.Y));
        (double longer, double shorter) = (Math.Max(width, height), Math.Min(width, height));

        // Scaling by the longer side avoids an overflow of the squares, and rounds as PostgreSQL does.
        double distance = double.IsInfinity(width) || double.IsInfinity(height) ? double.PositiveInfinity
            : shorter == 0 ? longer : longer * Math.Sqrt(1 + (shorter / longer * (shorter / longer)));
        return double.IsInfinity(distance) && Array.TrueForAll([from.X, from.Y, to.X, to.Y], double.IsFinite)
            ? throw new SqlException(SqlState.NumberOutOfRange, "value out of range: overflow") : distance;
    }

    private static bool AreSame(SqlValue left, SqlValue right)
    {
        ((double X, double Y) one, (double X, double Y) other) = (PointFormat.Of(left), PointFormat.Of(right));
        return IsNear(one.X, other.X) && IsNear(one.Y, other.Y);

        static bool IsNear(double first, double second) => FloatFormat.Compare(first, second) == 0 || Math.Abs(first - second) <= Tolerance;
    }
}
