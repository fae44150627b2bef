using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The ordered-set aggregates <c>percentile_cont</c>, <c>percentile_disc</c> and <c>mode</c>. Rows arrive sorted, and each row's arguments
/// include the fractions.
/// </summary>
internal static class OrderedSetFunctions
{
    /// <summary>Picks the value at a fraction of a sorted, non-empty list.</summary>
    private delegate SqlValue Choice(List<SqlValue> values, double fraction);

    public static void AddTo(FunctionCatalog catalog)
    {
        AddPercentile(catalog, "percentile_cont", "float8", static (values, fraction) => Between(values, fraction,
            static (low, high, part) => SqlValue.From(low.Float + ((high.Float - low.Float) * part))));
        AddPercentile(catalog, "percentile_cont", "interval", static (values, fraction) => Between(values, fraction,
            static (low, high, part) => SqlValue.From(IntervalMath.Add(low.Interval,
                IntervalMath.Multiply(IntervalMath.Add(high.Interval, IntervalMath.Negate(low.Interval)), part)))));
        AddPercentile(catalog, "percentile_disc", "anyelement", static (values, fraction) =>
            values[(int)Math.Max(Math.Ceiling(fraction * values.Count) - 1, 0)]);
        catalog.AddAggregate("mode(anyelement) anyelement", static types => () => new Fold<List<SqlValue>>([],
            static (values, arguments, _) => With(values, arguments[0]), (values, _) => MostFrequent(types[0], values)));
    }

    /// <summary>Registers a percentile aggregate for a single fraction and for an array of fractions.</summary>
    private static void AddPercentile(FunctionCatalog catalog, string name, string type, Choice choose)
    {
        string many = type == "anyelement" ? "anyarray" : $"{type}[]";
        catalog.AddAggregate($"{name}(float8, {type}) {type}", _ => () => Collect((values, fraction) =>
            fraction.IsNull ? SqlValue.Null : choose(values, Check(fraction.Float))));
        catalog.AddAggregate($"{name}(float8[], {type}) {many}", types => () => Collect((values, fractions) =>
        {
            if (fractions.IsNull)
                return SqlValue.Null;
            SqlArray array = fractions.Array;
            return SqlValue.From(array with
            {
                ElementType = types[1],
                Elements = Array.ConvertAll(array.Elements, each => each.IsNull ? each : choose(values, Check(each.Float))),
            });
        }));
    }

    private static Fold<List<SqlValue>> Collect(Func<List<SqlValue>, SqlValue, SqlValue> finish)
    {
        SqlValue given = SqlValue.Null;
        return new Fold<List<SqlValue>>([], (values, arguments, _) =>
        {
            given = arguments[0];
            return arguments[1].IsNull ? values : With(values, arguments[1]);
        }, (values, _) => values.Count == 0 ? SqlValue.Null : finish(values, given))
        { TakesNulls = true };
    }

    private static List<SqlValue> With(List<SqlValue> values, SqlValue value)
    {
        values.Add(value);
        return values;
    }

    private static double Check(double fraction) => fraction is >= 0 and <= 1
        ? fraction
        : throw new SqlException(SqlState.NumberOutOfRange,
            $"percentile value {FloatFormat.ToText(fraction)} is not between 0 and 1");

    private static SqlValue Between(List<SqlValue> values, double fraction, Func<SqlValue, SqlValue, double, SqlValue> mix)
    {
        double place = fraction * (values.Count - 1);
        SqlValue low = values[(int)Math.Floor(place)];
        return place == Math.Floor(place) ? low : mix(low, values[(int)Math.Ceiling(place)], place - Math.Floor(place));
    }

    private static SqlValue MostFrequent(SqlType type, List<SqlValue> sorted)
    {
        SqlValue best = SqlValue.Null;
        int bestCount = 0;
        for (int start = 0; start < sorted.Count;)
        {
            int end = start + 1;
            while (end < sorted.Count && type.Format.Compare(sorted[start], sorted[end]) == 0)
                end++;
            if (end - start > bestCount)
                (best, bestCount) = (sorted[start], end - start);
            start = end;
        }

        return best;
    }
}
