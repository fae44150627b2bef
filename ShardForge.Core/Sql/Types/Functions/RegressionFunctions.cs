using ShardForge.Metadata;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The correlation and linear regression aggregates, such as <c>corr(y, x)</c> and <c>regr_slope(y, x)</c>.</summary>
internal static class RegressionFunctions
{
    /// <summary>
    /// The state of the Youngs-Cramer algorithm: sums, and sums of squared deviations from the mean, which avoid the precision loss of
    /// large squares.
    /// </summary>
    private readonly record struct Moments(double Count, double X, double Y, double Xx, double Yy, double Xy);

    public static void AddTo(FunctionCatalog catalog)
    {
        (string Name, Func<Moments, double?> Finish)[] all =
        [
            ("regr_sxx", static sums => sums.Xx), ("regr_syy", static sums => sums.Yy), ("regr_sxy", static sums => sums.Xy),
            ("regr_avgx", static sums => sums.X / sums.Count), ("regr_avgy", static sums => sums.Y / sums.Count),
            ("covar_pop", static sums => sums.Xy / sums.Count),
            ("covar_samp", static sums => sums.Count < 2 ? null : sums.Xy / (sums.Count - 1)),
            ("corr", static sums => sums.Xx == 0 || sums.Yy == 0 ? null : sums.Xy / Math.Sqrt(sums.Xx * sums.Yy)),
            ("regr_r2", static sums => sums.Xx == 0 ? null : sums.Yy == 0 ? 1 : sums.Xy * sums.Xy / (sums.Xx * sums.Yy)),
            ("regr_slope", static sums => sums.Xx == 0 ? null : sums.Xy / sums.Xx),
            ("regr_intercept", static sums => sums.Xx == 0 ? null : (sums.Y - (sums.X * sums.Xy / sums.Xx)) / sums.Count),
        ];
        catalog.Add("float8_regr_accum(float8[], float8, float8) float8[]",
            static (arguments, context) => ToState(Add(FromState(arguments[0]), arguments[1..], context)));
        catalog.Add("float8_regr_combine(float8[], float8[]) float8[]",
            static (arguments, _) => ToState(Combine(FromState(arguments[0]), FromState(arguments[1]))));
        foreach ((string name, Func<Moments, double?> finish) in all)
        {
            catalog.Add($"float8_{name}(float8[]) float8", (arguments, _) =>
                FromState(arguments[0]) is { Count: > 0 } sums && finish(sums) is { } value ? SqlValue.From(value) : SqlValue.Null);
            catalog.AddAggregate($"{name}(float8, float8) float8", _ => () => new Fold<Moments>(default, Add, (sums, _) =>
                sums.Count > 0 && finish(sums) is { } value ? SqlValue.From(value) : SqlValue.Null));
        }

        catalog.AddAggregate("regr_count(float8, float8) int8", static _ => static () => new Fold<Moments>(default, Add,
            static (sums, _) => SqlValue.From((long)sums.Count)));
    }

    private static Moments FromState(SqlValue state)
    {
        double[] parts = StatisticFunctions.ReadState(state, 6);
        return new Moments(Count: parts[0], X: parts[1], Y: parts[3], Xx: parts[2], Yy: parts[4], Xy: parts[5]);
    }

    private static SqlValue ToState(Moments sums) => StatisticFunctions.WriteState(sums.Count, sums.X, sums.Xx, sums.Y, sums.Yy, sums.Xy);

    private static Moments Combine(Moments first, Moments second)
    {
        if (first.Count == 0 || second.Count == 0)
            return first.Count == 0 ? second : first;
        (double count, double weight) = (first.Count + second.Count, first.Count * second.Count);
        (double x, double y) = ((first.X / first.Count) - (second.X / second.Count), (first.Y / first.Count) - (second.Y / second.Count));
        return new Moments(count, first.X + second.X, first.Y + second.Y,
            Join(first.Xx, second.Xx, x, x), Join(first.Yy, second.Yy, y, y), Join(first.Xy, second.Xy, x, y));

        double Join(double one, double other, double left, double right) =>
            StatisticFunctions.Check(one + other + (weight * left * right / count), one, other);
    }

    /// <summary>Adds a point, unless one of its coordinates is NULL.</summary>
    private static Moments Add(Moments sums, ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        if (arguments[1].IsNull)
            return sums;
        (double y, double x) = (arguments[0].Float, arguments[1].Float);
        double count = sums.Count + 1;
        double sumX = sums.X + x;
        double sumY = sums.Y + y;
        if (sums.Count == 0)
        {
            // An infinite or NaN input makes every sum that depends on it NaN.
            double ofX = double.IsFinite(x) ? 0 : double.NaN;
            double ofY = double.IsFinite(y) ? 0 : double.NaN;
            return new Moments(count, sumX, sumY, ofX, ofY, ofX + ofY);
        }

        double distanceX = (x * count) - sumX;
        double distanceY = (y * count) - sumY;
        double scale = 1 / (count * sums.Count);
        return new Moments(count, sumX, sumY, StatisticFunctions.Check(sums.Xx + (distanceX * distanceX * scale), sums.X, x),
            StatisticFunctions.Check(sums.Yy + (distanceY * distanceY * scale), sums.Y, y),
            StatisticFunctions.Check(sums.Xy + (distanceX * distanceY * scale), sums.X, x, sums.Y, y));
    }
}
