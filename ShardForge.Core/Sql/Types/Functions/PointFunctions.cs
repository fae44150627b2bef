using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The constructor of points, their distance and their comparison (section 9.11 of PostgreSQL's manual).</summary>
internal static class PointFunctions
{
    // Coordinates that differ by no more than this are the same.
    private const double Tolerance = 1e-6;

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("point(float8, float8) point", static (arguments, _) => PointFormat.Create(arguments[0].Float, arguments[1].Float));
        catalog.AddOperator("<->(point, point) float8", static (arguments, _) => SqlValue.From(Distance(arguments[0], arguments[1])));
        catalog.AddOperator("~=(point, point) bool", static (arguments, _) => SqlValue.From(AreSame(arguments[0], arguments[1])));
        catalog.AddOperator("<>(point, point) bool", static (arguments, _) => SqlValue.From(!AreSame(arguments[0], arguments[1])));
    }

    private static double Distance(SqlValue left, SqlValue right)
    {
        ((double X, double Y) from, (double X, double Y) to) = (PointFormat.Of(left), PointFormat.Of(right));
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
