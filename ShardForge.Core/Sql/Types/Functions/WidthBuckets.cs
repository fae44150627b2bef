using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>width_bucket</c>, which finds a value's histogram bucket, for equal-width buckets or for an array of thresholds.
/// </summary>
internal static class WidthBuckets
{
    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("width_bucket(numeric, numeric, numeric, int4) int4", static (arguments, _) => SqlValue.From(FindBucket(arguments)));
        catalog.Add("width_bucket(float8, float8, float8, int4) int4", static (arguments, _) => SqlValue.From(FindBucket(
        [
            SqlValue.From(SqlNumeric.From(arguments[0].Float, 17)), SqlValue.From(SqlNumeric.From(arguments[1].Float, 17)),
            SqlValue.From(SqlNumeric.From(arguments[2].Float, 17)), arguments[3],
        ])));
        catalog.AddBound("width_bucket(anycompatible, anycompatiblearray) int4", static types => (arguments, _) =>
        {
            SqlArray bounds = arguments[1].Array;
            if (bounds.Lengths.Length > 1)
                throw new SqlException(SqlState.ArraySubscriptError, "thresholds must be one-dimensional array");
            if (Array.Exists(bounds.Elements, static bound => bound.IsNull))
                throw new SqlException(SqlState.NullNotAllowed, "thresholds array must not contain NULLs");
            SqlValue value = arguments[0];
            int above = Array.FindIndex(bounds.Elements, bound => types[0].Format.Compare(value, bound) < 0);
            return SqlValue.From((long)(above < 0 ? bounds.Elements.Length : above));
        });
    }

    /// <summary>
    /// Returns the one-based equal-width bucket of a value: 0 if it is before the range, and the count plus one if it is beyond.
    /// </summary>
    private static long FindBucket(ReadOnlySpan<SqlValue> arguments)
    {
        (SqlNumeric value, SqlNumeric low, SqlNumeric high) = (arguments[0].Numeric, arguments[1].Numeric, arguments[2].Numeric);
        long count = arguments[3].Integer;
        if (count <= 0)
            throw new SqlException(SqlState.InvalidArgumentForWidthBucket, "count must be greater than zero");
        if (value.IsNaN || low.IsNaN || high.IsNaN)
            throw new SqlException(SqlState.InvalidArgumentForWidthBucket, "operand, lower bound, and upper bound cannot be NaN");
        if (!low.IsFinite || !high.IsFinite)
            throw new SqlException(SqlState.InvalidArgumentForWidthBucket, "lower and upper bounds must be finite");
        if (low == high)
            throw new SqlException(SqlState.InvalidArgumentForWidthBucket, "lower bound cannot equal upper bound");
        bool isAscending = low < high;
        if (isAscending ? value < low : value > low)
            return 0;
        if (isAscending ? value >= high : value <= high)
            return count < int.MaxValue ? count + 1 : throw new SqlException(SqlState.NumberOutOfRange, "integer out of range");

        // The division can round up to the count.
        return Math.Min((long)((value - low) * SqlNumeric.From(count) / (high - low)).Truncate(0).Digits + 1, count);
    }
}
