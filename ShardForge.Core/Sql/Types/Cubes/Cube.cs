using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Cubes;

/// <summary>A box of any dimension, given by two opposite corners. In the dimensions that it lacks, it is at zero.</summary>
/// <remarks>A <c>SqlValue</c> holds an array with the coordinates of both corners, one after the other.</remarks>
internal sealed class Cube(double[] first, double[] second)
{
    public const int DimensionsMax = 100;

    public double[] First { get; } = first;

    public double[] Second { get; } = second;

    public int Dimensions => First.Length;

    public bool IsPoint => First.Zip(Second).All(static pair => pair.First == pair.Second);

    public static Cube Of(SqlValue value)
    {
        double[] all = Array.ConvertAll(value.Array.Elements, static each => each.Float);
        return new(all[..(all.Length / 2)], all[(all.Length / 2)..]);
    }

    /// <summary>Creates a cube from its extent in each dimension.</summary>
    public static Cube Of(int dimensions, Func<int, (double Low, double High)> extent)
    {
        (double Low, double High)[] all = [.. Enumerable.Range(0, dimensions).Select(extent)];
        return new(Array.ConvertAll(all, static each => each.Low), Array.ConvertAll(all, static each => each.High));
    }

    public SqlValue ToValue() => Dimensions <= DimensionsMax
        ? Cell.Array(SqlTypes.Float8, First.Concat(Second).Select(static each => SqlValue.From(each)))
        : throw new SqlException(SqlState.LimitExceeded, $"a cube cannot have more than {DimensionsMax} dimensions");

    public double Low(int dimension) => dimension < Dimensions ? Math.Min(First[dimension], Second[dimension]) : 0;

    public double High(int dimension) => dimension < Dimensions ? Math.Max(First[dimension], Second[dimension]) : 0;

    public bool Contains(Cube other) => Enumerable.Range(0, other.Dimensions).All(i => Low(i) <= other.Low(i) && High(i) >= other.High(i));

    /// <summary>Returns the distance to another cube in each dimension.</summary>
    public IEnumerable<double> GapsTo(Cube other) => Enumerable.Range(0, Math.Max(Dimensions, other.Dimensions))
        .Select(i => Low(i) > other.High(i) ? Low(i) - other.High(i) : other.Low(i) > High(i) ? other.Low(i) - High(i) : 0);

    public double DistanceTo(Cube other) => Math.Sqrt(GapsTo(other).Sum(static gap => gap * gap));

    /// <summary>Moves each side outward, after adding dimensions if the radius is positive. Sides that would cross meet.</summary>
    public Cube Enlarge(double radius, long dimensions) => Of((int)Math.Clamp(radius > 0 ? dimensions : 0, Dimensions, DimensionsMax), i =>
        (Low(i) - radius, High(i) + radius) is var (low, high) && low > high ? ((low + high) / 2, (low + high) / 2) : (low, high));

    /// <summary>Orders by the lower and then the upper corner in the common dimensions, and then likewise in the others.</summary>
    public int CompareTo(Cube other)
    {
        (int common, int all) = (Math.Min(Dimensions, other.Dimensions), Math.Max(Dimensions, other.Dimensions));
        return OrdersIn(0, common).Concat(OrdersIn(common, all))
            .FirstOrDefault(static order => order != 0, Dimensions.CompareTo(other.Dimensions));

        IEnumerable<int> OrdersIn(int from, int to) => Enumerable.Range(from, to - from).Select(i => Low(i).CompareTo(other.Low(i)))
            .Concat(Enumerable.Range(from, to - from).Select(i => High(i).CompareTo(other.High(i))));
    }
}
