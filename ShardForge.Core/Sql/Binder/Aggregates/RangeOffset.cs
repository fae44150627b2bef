using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The arithmetic for a RANGE frame with an offset, as in <c>range between '1 day' preceding and current row</c>.</summary>
/// <remarks>
/// The offset is cast to <paramref name="OffsetType"/>. <paramref name="Add"/> takes a value, an offset and whether to subtract. Calling it
/// with a NULL offset only converts a value to the result type, for comparison with a bound.
/// </remarks>
internal sealed record RangeOffset(SqlType OffsetType, SqlType ResultType, Func<SqlValue, SqlValue, bool, EvaluationContext, SqlValue> Add)
{
    /// <summary>Returns the arithmetic for an ORDER BY type, or null if that type does not support RANGE offsets.</summary>
    public static RangeOffset? Find(SqlType type)
    {
        if (type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8)
        {
            // Compute in numeric, so that nothing overflows.
            return new RangeOffset(SqlTypes.Int8, SqlTypes.Numeric, static (value, offset, isMinus, _) =>
                SqlValue.From(SqlNumeric.From(value.Integer)
                    + SqlNumeric.From(offset.IsNull ? 0 : isMinus ? -offset.Integer : offset.Integer)));
        }

        if (type == SqlTypes.Float4 || type == SqlTypes.Float8)
        {
            return new RangeOffset(SqlTypes.Float8, SqlTypes.Float8, static (value, offset, isMinus, _) =>
                SqlValue.From(offset.IsNull ? value.Float : isMinus ? value.Float - offset.Float : value.Float + offset.Float));
        }

        if (type == SqlTypes.Numeric)
        {
            return new RangeOffset(SqlTypes.Numeric, SqlTypes.Numeric, static (value, offset, isMinus, _) => SqlValue.From(
                offset.IsNull ? value.Numeric : isMinus ? value.Numeric - offset.Numeric : value.Numeric + offset.Numeric));
        }

        if (type == SqlTypes.Date)
            return OfTimes(SqlTypes.Timestamp, static value => Casts.ToTimestamp(value.Integer));
        if (type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz)
            return OfTimes(type, static value => value.Integer);
        if (type == SqlTypes.Time)
        {
            return new RangeOffset(SqlTypes.Interval, SqlTypes.Int8, static (value, offset, isMinus, _) => SqlValue.From(
                value.Integer + (offset.IsNull ? 0 : isMinus ? -offset.Interval.Microseconds : offset.Interval.Microseconds)));
        }

        if (type != SqlTypes.Interval)
            return null;
        return new RangeOffset(SqlTypes.Interval, SqlTypes.Interval, static (value, offset, isMinus, _) =>
            offset.IsNull ? value : SqlValue.From(
                IntervalMath.Add(value.Interval, isMinus ? IntervalMath.Negate(offset.Interval) : offset.Interval)));
    }

    private static RangeOffset OfTimes(SqlType type, Func<SqlValue, long> read)
    {
        return new RangeOffset(SqlTypes.Interval, type, (value, offset, isMinus, context) =>
        {
            long time = read(value);
            if (offset.IsNull || !Calendar.IsFinite(time))
                return SqlValue.From(time);
            SqlInterval interval = isMinus ? IntervalMath.Negate(offset.Interval) : offset.Interval;
            return SqlValue.From(type == SqlTypes.TimestampTz
                ? IntervalMath.AddTo(time, interval, context.TimeZone) : IntervalMath.AddTo(time, interval));
        });
    }

    /// <summary>
    /// Returns the frame's lower or upper bound. If infinity minus infinity gives NaN, that side of the frame includes all numbers.
    /// </summary>
    public SqlValue Reach(SqlValue value, SqlValue offset, bool isMinus, bool isLower, EvaluationContext context)
    {
        SqlValue bound = Add(value, offset, isMinus, context);
        if (OffsetType == SqlTypes.Float8 && double.IsNaN(bound.Float) && !double.IsNaN(value.Float))
            return SqlValue.From(isLower ? double.NegativeInfinity : double.PositiveInfinity);
        return OffsetType == SqlTypes.Numeric && bound.Numeric.IsNaN && !value.Numeric.IsNaN
            ? SqlValue.From(isLower ? SqlNumeric.NegativeInfinity : SqlNumeric.Infinity) : bound;
    }

    /// <summary>Returns whether an offset is invalid because it is negative or NaN.</summary>
    public bool IsNegative(SqlValue offset) => OffsetType == SqlTypes.Interval
        ? IntervalMath.Compare(offset.Interval, SqlInterval.Zero) < 0
        : OffsetType == SqlTypes.Numeric ? offset.Numeric.Sign < 0 || offset.Numeric.IsNaN
        : OffsetType == SqlTypes.Float8 ? !(offset.Float >= 0) : offset.Integer < 0;
}
