using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The set-returning functions <c>generate_series</c>, <c>generate_subscripts</c> and <c>unnest</c>. Also registers the signatures of the
/// window functions.
/// </summary>
internal static class SetFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (SqlType type in new[] { SqlTypes.Int4, SqlTypes.Int8 })
        {
            catalog.AddRows($"generate_series({type.Name}, {type.Name}, {type.Name}?) {type.Name}", static _ => static (arguments, _) =>
                Count(arguments[0].Integer, arguments[1].Integer, arguments.Length > 2 ? arguments[2].Integer : 1));
        }

        catalog.AddRows("generate_series(numeric, numeric, numeric?) numeric", static _ => static (arguments, _) =>
            Count(arguments[0].Numeric, arguments[1].Numeric, arguments.Length > 2 ? arguments[2].Numeric : SqlNumeric.From(1)));
        catalog.AddRows("generate_series(timestamp, timestamp, interval) timestamp",
            static _ => static (arguments, _) => Count(arguments, SqlTimeZone.Utc));
        catalog.AddRows("generate_series(timestamptz, timestamptz, interval) timestamptz", static _ => static (arguments, context) =>
            Count(arguments, context.TimeZone));
        catalog.AddRows("generate_series(timestamptz, timestamptz, interval, text) timestamptz",
            static _ => static (arguments, _) =>
            Count(arguments, SqlTimeZone.Find(arguments[3].Text)));
        catalog.AddRows("unnest(anyarray) anyelement",
            static _ => static (arguments, _) => arguments[0].Array.Elements.Select(element => new[] { element }));
        catalog.AddRows("generate_subscripts(anyarray, int4, bool?) int4", static _ => static (arguments, _) =>
        {
            SqlArray array = arguments[0].Array;
            long dimension = arguments[1].Integer - 1;
            if (dimension < 0 || dimension >= array.Lengths.Length)
                return [];
            long first = array.LowerBounds[dimension];
            long last = first + array.Lengths[dimension] - 1;
            return arguments.Length > 2 && arguments[2].Boolean ? Count(last, first, -1) : Count(first, last, 1);
        });
        AddWindows(catalog);
    }

    private static SqlException NoStep() => new(SqlState.InvalidParameterValue, "step size cannot equal zero");

    private static IEnumerable<SqlValue[]> Count(long start, long end, long step)
    {
        if (step == 0)
            throw NoStep();
        return Steps();

        IEnumerable<SqlValue[]> Steps()
        {
            for (Int128 value = start; step > 0 ? value <= end : value >= end; value += step)
                yield return [SqlValue.From((long)value)];
        }
    }

    private static IEnumerable<SqlValue[]> Count(SqlNumeric start, SqlNumeric end, SqlNumeric step)
    {
        if (step.Sign == 0 && !step.IsNaN)
            throw NoStep();
        foreach ((string name, SqlNumeric value) in new[] { ("start value", start), ("stop value", end), ("step size", step) })
        {
            if (!value.IsFinite)
                throw new SqlException(SqlState.InvalidParameterValue, $"{name} cannot be {(value.IsNaN ? "NaN" : "infinity")}");
        }

        return Steps();

        IEnumerable<SqlValue[]> Steps()
        {
            for (SqlNumeric value = start; step.Sign > 0 ? value <= end : value >= end; value += step)
                yield return [SqlValue.From(value)];
        }
    }

    private static IEnumerable<SqlValue[]> Count(SqlValue[] arguments, SqlTimeZone zone)
    {
        SqlInterval step = arguments[2].Interval;
        int sign = IntervalMath.Compare(step, SqlInterval.Zero);
        if (sign == 0)
            throw NoStep();
        return Steps();

        IEnumerable<SqlValue[]> Steps()
        {
            long end = arguments[1].Integer;
            for (long value = arguments[0].Integer; sign > 0 ? value <= end : value >= end; value = IntervalMath.AddTo(value, step, zone))
                yield return [SqlValue.From(value)];
        }
    }

    private static void AddWindows(FunctionCatalog catalog)
    {
        string[] signatures =
        [
            "row_number() int8", "rank() int8", "dense_rank() int8", "percent_rank() float8", "cume_dist() float8", "ntile(int4) int4",
            "lag(anyelement) anyelement", "lag(anyelement, int4) anyelement", "lag(anycompatible, int4, anycompatible) anycompatible",
            "lead(anyelement) anyelement", "lead(anyelement, int4) anyelement", "lead(anycompatible, int4, anycompatible) anycompatible",
            "first_value(anyelement) anyelement", "last_value(anyelement) anyelement", "nth_value(anyelement, int4) anyelement",
        ];
        foreach (string signature in signatures)
            catalog.AddWindow(signature);
    }
}
