using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Cubes;

/// <summary>The extension cube: points and boxes of any dimension.</summary>
internal static class CubeFunctions
{
    public static readonly SqlType Type = BuiltInExtension.DefineType("cube", 15_018, new CubeFormat(static cube => cube));

    public static BuiltInExtension Extension { get; } = new("cube", "1.5", "data type for multidimensional cubes", AddTo)
    {
        Types = [Type],
        OperatorClasses = [new("gist_cube_ops", "gist", Type, IsDefault: true)],
    };

    private static void AddTo(FunctionCatalog table)
    {
        ComparisonFunctions.AddWithFunctions(table, Type);
        AddConstructors(table);
        AddParts(table);
        AddPair(table, "@>", "cube_contains", "bool", static (left, right) => SqlValue.From(left.Contains(right)));
        AddPair(table, "<@", "cube_contained", "bool", static (left, right) => SqlValue.From(right.Contains(left)));
        AddPair(table, "&&", "cube_overlap", "bool", static (left, right) => SqlValue.From(left.GapsTo(right).All(static gap => gap == 0)));
        AddPair(table, "<->", "cube_distance", "float8", static (left, right) => SqlValue.From(left.DistanceTo(right)));
        AddPair(table, "<#>", "distance_taxicab", "float8", static (left, right) => SqlValue.From(left.GapsTo(right).Sum()));
        AddPair(table, "<=>", "distance_chebyshev", "float8", static (left, right) => SqlValue.From(left.GapsTo(right).Append(0).Max()));
        table.Add("cube_union(cube, cube) cube", static (arguments, _) => Join(arguments, Math.Min, Math.Max));
        table.Add("cube_inter(cube, cube) cube", static (arguments, _) => Join(arguments, Math.Max, Math.Min));
        table.Add("cube_enlarge(cube, float8, int4) cube",
            static (arguments, _) => Cube.Of(arguments[0]).Enlarge(arguments[1].Float, arguments[2].Integer).ToValue());
    }

    private static void AddConstructors(FunctionCatalog table)
    {
        table.Add("cube(float8, float8?) cube", static (arguments, _) => new Cube([arguments[0].Float], [arguments[^1].Float]).ToValue());
        table.Add("cube(float8[], float8[]?) cube", static (arguments, _) =>
            arguments[0].Array.Elements.Length == arguments[^1].Array.Elements.Length
                ? new Cube(CornerOf(arguments[0]), CornerOf(arguments[^1])).ToValue()
                : throw new SqlException(SqlState.ArraySubscriptError, "UR and LL arrays must be of same length"));
        table.Add("cube(cube, float8, float8?) cube", static (arguments, _) =>
        {
            Cube cube = Cube.Of(arguments[0]);
            return new Cube([.. cube.First, arguments[1].Float], [.. cube.Second, arguments[^1].Float]).ToValue();
        });
        table.Add("cube_subset(cube, int4[]) cube", static (arguments, _) =>
        {
            (Cube cube, SqlValue[] places) = (Cube.Of(arguments[0]), arguments[1].Array.Elements);
            return Cube.Of(places.Length, i => places[i].Integer is >= 1 and var place && place <= cube.Dimensions
                ? (cube.First[place - 1], cube.Second[place - 1]) : throw OutOfBounds(places[i].Integer)).ToValue();
        });
    }

    private static void AddParts(FunctionCatalog table)
    {
        table.Add("cube_dim(cube) int4", static (arguments, _) => Cell.Number(Cube.Of(arguments[0]).Dimensions));
        table.Add("cube_is_point(cube) bool", static (arguments, _) => SqlValue.From(Cube.Of(arguments[0]).IsPoint));
        table.Add("cube_size(cube) float8", static (arguments, _) => SqlValue.From(Cube.Of(arguments[0]) is { IsPoint: false } cube
            ? cube.First.Zip(cube.Second).Aggregate(1.0, static (size, pair) => size * Math.Abs(pair.Second - pair.First)) : 0.0));
        table.Add("cube_ll_coord(cube, int4) float8", static (arguments, _) =>
            SqlValue.From(arguments[1].Integer < 1 ? 0.0 : Cube.Of(arguments[0]).Low((int)arguments[1].Integer - 1)));
        table.Add("cube_ur_coord(cube, int4) float8", static (arguments, _) =>
            SqlValue.From(arguments[1].Integer < 1 ? 0.0 : Cube.Of(arguments[0]).High((int)arguments[1].Integer - 1)));
        table.AddWithOperator("->", "cube_coord(cube, int4) float8", static (arguments, _) =>
            arguments[1].Integer is >= 1 and var place && place <= arguments[0].Array.Elements.Length
                ? arguments[0].Array.Elements[place - 1] : throw OutOfBounds(arguments[1].Integer));
        table.AddWithOperator("~>", "cube_coord_llur(cube, int4) float8", static (arguments, _) =>
        {
            (Cube cube, long place) = (Cube.Of(arguments[0]), arguments[1].Integer);
            int dimension = place != 0 ? (int)((Math.Abs(place) - 1) / 2) : throw OutOfBounds(place);
            return SqlValue.From(Math.Sign(place) * (place % 2 == 0 ? cube.High(dimension) : cube.Low(dimension)));
        });
    }

    private static void AddPair(FunctionCatalog table, string symbol, string name, string result, Func<Cube, Cube, SqlValue> compute) =>
        table.AddWithOperator(
            symbol, $"{name}(cube, cube) {result}", (arguments, _) => compute(Cube.Of(arguments[0]), Cube.Of(arguments[1])));

    private static SqlValue Join(ReadOnlySpan<SqlValue> arguments, Func<double, double, double> low, Func<double, double, double> high)
    {
        (Cube left, Cube right) = (Cube.Of(arguments[0]), Cube.Of(arguments[1]));
        return Cube.Of(Math.Max(left.Dimensions, right.Dimensions),
            i => (low(left.Low(i), right.Low(i)), high(left.High(i), right.High(i)))).ToValue();
    }

    private static double[] CornerOf(SqlValue array) => Array.ConvertAll(array.Array.Elements, static each => !each.IsNull ? each.Float
        : throw new SqlException(SqlState.ArraySubscriptError, "cannot work with arrays containing NULLs"));

    private static SqlException OutOfBounds(long place) => new(SqlState.ArraySubscriptError, $"cube index {place} is out of bounds");
}
