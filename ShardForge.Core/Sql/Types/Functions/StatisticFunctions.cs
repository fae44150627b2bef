using ShardForge.Metadata;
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

        AddSteps(catalog, all.Where(static each => each.Name.Contains('_', StringComparison.Ordinal)));
        RegressionFunctions.AddTo(catalog);
        OrderedSetFunctions.AddTo(catalog);
    }

    /// <summary>Adds the steps of the float aggregates as functions of an array, from which users build aggregates of their own.</summary>
    private static void AddSteps(FunctionCatalog catalog, IEnumerable<(string Name, bool IsSample, bool IsRoot)> results)
    {
        FunctionBody accumulate = static (arguments, _) => ToState(Add(FromState(arguments[0]), arguments[1].Float));
        catalog.Add("float4_accum(float8[], float4) float8[]", accumulate);
        catalog.Add("float8_accum(float8[], float8) float8[]", accumulate);
        catalog.Add("float8_combine(float8[], float8[]) float8[]",
            static (arguments, _) => ToState(Combine(FromState(arguments[0]), FromState(arguments[1]))));
        catalog.Add("float8_avg(float8[]) float8", static (arguments, _) =>
            FromState(arguments[0]) is { Count: not 0 } moments ? SqlValue.From(moments.Sum / moments.Count) : SqlValue.Null);
        foreach ((string name, bool isSample, bool isRoot) in results)
        {
            catalog.Add($"float8_{name}(float8[]) float8", (arguments, _) => FromState(arguments[0]) is var moments
                && moments.Count > (isSample ? 1 : 0) ? Finish(moments, isSample, isRoot) : SqlValue.Null);
        }

        static FloatMoments FromState(SqlValue state)
        {
            double[] parts = ReadState(state, 3);
            return new FloatMoments(parts[0], parts[1], parts[2]);
        }

        static SqlValue ToState(FloatMoments moments) => WriteState(moments.Count, moments.Sum, moments.Distances);
    }

    internal static double[] ReadState(SqlValue state, int length) => state.Array is { Lengths.Length: 1, Elements: var parts }
        && parts.Length == length && !Array.Exists(parts, static each => each.IsNull)
            ? Array.ConvertAll(parts, static each => each.Float)
            : throw new SqlException(SqlState.InvalidParameterValue, $"expected {length}-element float8 array");

    internal static SqlValue WriteState(params double[] parts) =>
        Cell.Array(SqlTypes.Float8, parts.Select(static each => SqlValue.From(each)));

    private static FloatMoments Combine(FloatMoments first, FloatMoments second)
    {
        if (first.Count == 0 || second.Count == 0)
            return first.Count == 0 ? second : first;
        (double count, double distance) = (first.Count + second.Count, (first.Sum / first.Count) - (second.Sum / second.Count));
        double distances = first.Distances + second.Distances + (first.Count * second.Count * distance * distance / count);
        return new FloatMoments(count, first.Sum + second.Sum, Check(distances, first.Distances, second.Distances));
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
