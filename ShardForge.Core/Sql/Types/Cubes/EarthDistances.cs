using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Cubes;

/// <summary>The extension earthdistance: distances on a spherical Earth, in metres between cubes and in miles between points.</summary>
/// <remarks>In PostgreSQL <c>earth</c> is a domain over <c>cube</c>. Here it is a type with implicit casts in both directions.</remarks>
internal static class EarthDistances
{
    private const double Metres = 6_378_168, Miles = 3_958.747_716, Degree = Math.PI / 180, SurfaceTolerance = 1e-6;

    private static readonly SqlType s_type = BuiltInExtension.DefineType("earth", 15_020, new CubeFormat(RequireOnSurface));

    public static BuiltInExtension Extension { get; } =
        new("earthdistance", "1.2", "calculate great-circle distances on the surface of the Earth", AddTo)
        {
            Required = CubeFunctions.Extension,
            Types = [s_type],
            Casts =
            [
                new(s_type, CubeFunctions.Type, CastContext.Implicit, static (arguments, _) => arguments[0]),
                new(CubeFunctions.Type, s_type, CastContext.Implicit,
                    static (arguments, _) => RequireOnSurface(Cube.Of(arguments[0])).ToValue()),
            ],
        };

    private static void AddTo(FunctionCatalog table)
    {
        table.Add("earth() float8", static (_, _) => SqlValue.From(Metres));
        table.Add("sec_to_gc(float8) float8", static (arguments, _) => SqlValue.From(ArcOf(arguments[0].Float)));
        table.Add("gc_to_sec(float8) float8", static (arguments, _) => SqlValue.From(ChordOf(arguments[0].Float)));
        table.Add("ll_to_earth(float8, float8) earth", static (arguments, _) =>
        {
            (double north, double east) = (arguments[0].Float * Degree, arguments[1].Float * Degree);
            double[] place =
                [Metres * Math.Cos(north) * Math.Cos(east), Metres * Math.Cos(north) * Math.Sin(east), Metres * Math.Sin(north)];
            return RequireOnSurface(new Cube(place, place)).ToValue();
        });
        table.Add("latitude(earth) float8", static (arguments, _) =>
            SqlValue.From(Math.Asin(Math.Clamp(Cube.Of(arguments[0]).Low(2) / Metres, -1, 1)) / Degree));
        table.Add("longitude(earth) float8", static (arguments, _) =>
            SqlValue.From(Math.Atan2(Cube.Of(arguments[0]).Low(1), Cube.Of(arguments[0]).Low(0)) / Degree));
        table.Add("earth_distance(earth, earth) float8",
            static (arguments, _) => SqlValue.From(ArcOf(Cube.Of(arguments[0]).DistanceTo(Cube.Of(arguments[1])))));
        table.Add("earth_box(earth, float8) cube",
            static (arguments, _) => Cube.Of(arguments[0]).Enlarge(ChordOf(arguments[1].Float), dimensions: 3).ToValue());
        table.AddWithOperator("<@>", "geo_distance(point, point) float8",
            static (arguments, _) => SqlValue.From(MilesBetween(PointFormat.Of(arguments[0]), PointFormat.Of(arguments[1]))));
    }

    private static double ArcOf(double chord) => 2 * Metres * Math.Asin(Math.Clamp(chord / (2 * Metres), 0, 1));

    private static double ChordOf(double arc) => 2 * Metres * Math.Sin(Math.Clamp(arc / (2 * Metres), 0, Math.PI / 2));

    /// <summary>The haversine formula. A point is a longitude and a latitude.</summary>
    private static double MilesBetween((double X, double Y) from, (double X, double Y) to)
    {
        (double first, double second, double width) = (Radians(from.Y), Radians(to.Y), Math.Abs(Radians(from.X) - Radians(to.X)));
        (double north, double east) = (Math.Sin(Math.Abs(first - second) / 2), Math.Sin((width > Math.PI ? Math.Tau - width : width) / 2));
        return 2 * Miles * Math.Asin(Math.Min(Math.Sqrt((north * north) + (Math.Cos(first) * Math.Cos(second) * east * east)), 1));

        static double Radians(double degrees) => degrees / 360 * Math.Tau;
    }

    private static Cube RequireOnSurface(Cube cube)
    {
        string? violated = cube.Dimensions > 3 ? "not_3d" : !cube.IsPoint ? "not_point"
            : Math.Abs((cube.DistanceTo(new Cube([], [])) / Metres) - 1) < SurfaceTolerance ? null : "on_surface";
        return violated is null ? cube
            : throw new SqlException(SqlState.CheckViolation, $"value for domain earth violates check constraint \"{violated}\"")
            {
                ConstraintName = violated,
            };
    }
}
