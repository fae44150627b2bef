using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The variance and standard deviation aggregates.</summary>
internal static class StatisticFunctions
{
    private readonly record struct Moments(SqlNumeric Sum, SqlNumeric Squares);

    /// <summary>
    /// The state of the Youngs-Cramer algorithm, which sums squared deviations from the mean and so avoids squaring large numbers.
    /// </summary>
    private readonly record struct FloatMoments(double Count, double Sum, double Distances);

    public static void AddTo(FunctionCatalog catalog)
    {
        (string Name, bool IsSample, bool IsRoot)[] all =
        [
            ("variance", true, false), ("var_samp", true, false), ("var_pop", false, false),
            ("stddev", true, true), ("stddev_samp", true, true), ("stddev_pop", false, true),
        ];
        foreach ((string name, bool isSample, bool isRoot) in all)
        {
            foreach (string type in new[] { "int2", "int4", "int8", "numeric" })
            {
                bool isInteger = type != "numeric";
                catalog.AddAggregate($"{name}({type}) numeric",
                    _ => () => new Fold<Moments>(new Moments(SqlNumeric.Zero, SqlNumeric.Zero), (moments, arguments, _) =>
                {
                    SqlNumeric value = isInteger ? SqlNumeric.From(arguments[0].Integer) : arguments[0].Numeric;
                    return new Moments(moments.Sum + value, moments.Squares + (value * value));
                }, (moments, count) => Finish(moments, count, isSample, isRoot))
                    { Combine = static (first, second) => new Moments(first.Sum + second.Sum, first.Squares + second.Squares) });
            }

            foreach (string type in new[] { "float4", "float8" })
            {
                catalog.AddAggregate($"{name}({type}) float8",
                    _ => () => new Fold<FloatMoments>(default, static (moments, arguments, _) => Add(moments, arguments[0].Float),
                    (moments, count) => count <= (isSample ? 1 : 0) ? SqlValue.Null : Finish(moments, isSample, isRoot)));
            }
        }

        RegressionFunctions.AddTo(catalog);
        OrderedSetFunctions.AddTo(catalog);
    }

    private static SqlValue Finish(Moments moments, long count, bool isSample, bool isRoot)
    {
        if (count <= (isSample ? 1 : 0))
            return SqlValue.Null;
        SqlNumeric number = SqlNumeric.From(count);
        SqlNumeric dividend = (number * moments.Squares) - (moments.Sum * moments.Sum);
        if (dividend.IsNaN)
            return SqlValue.From(dividend);
        if (dividend.Sign <= 0)
            return SqlValue.From(SqlNumeric.Zero);
        SqlNumeric variance = dividend / (number * SqlNumeric.From(isSample ? count - 1 : count));
        return SqlValue.From(isRoot ? NumericSeries.Sqrt(variance, variance.DecimalPlaces) : variance);
    }

    private static FloatMoments Add(FloatMoments moments, double value)
    {
        double count = moments.Count + 1;
        double sum = moments.Sum + value;
        double distance = (value * count) - sum;
        return new FloatMoments(count, sum, !double.IsFinite(value) ? double.NaN
            : moments.Count > 0 ? Check(moments.Distances + (distance * distance / (count * moments.Count)), moments.Sum, value) : 0);
    }

    /// <summary>Checks a sum of deviations. It is NaN if an input was infinite, and otherwise must not overflow.</summary>
    internal static double Check(double deviations, params ReadOnlySpan<double> inputs)
    {
        if (!double.IsInfinity(deviations))
            return deviations;
        return inputs.ContainsAny(double.PositiveInfinity, double.NegativeInfinity) ? double.NaN
            : throw new SqlException(SqlState.NumberOutOfRange, "value out of range: overflow");
    }

    private static SqlValue Finish(FloatMoments moments, bool isSample, bool isRoot)
    {
        double variance = moments.Distances / (isSample ? moments.Count - 1 : moments.Count);
        return SqlValue.From(isRoot ? Math.Sqrt(variance) : variance);
    }
}
