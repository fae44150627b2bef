using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements OVERLAPS for half-open periods whose end points may be in either order. A NULL end point does not always make the result
/// NULL.
/// </summary>
internal static class TimeOverlaps
{
    public static void AddTo(FunctionCatalog catalog)
    {
        Add(catalog, SqlTypes.TimeTz, hasFirstLength: false, hasSecondLength: false);
        foreach (SqlType type in (ReadOnlySpan<SqlType>)[SqlTypes.Timestamp, SqlTypes.TimestampTz, SqlTypes.Time])
        {
            foreach ((bool first, bool second) in (ReadOnlySpan<(bool, bool)>)[(false, false), (false, true), (true, false), (true, true)])
                Add(catalog, type, first, second);
        }
    }

    private static void Add(FunctionCatalog catalog, SqlType type, bool hasFirstLength, bool hasSecondLength) => catalog.AddNullable(
        $"overlaps({type.Name}, {(hasFirstLength ? "interval" : type.Name)}, "
            + $"{type.Name}, {(hasSecondLength ? "interval" : type.Name)}) bool",
        (arguments, context) => Overlap(type.Format.Compare,
            (arguments[0], hasFirstLength ? EndOf(type, arguments[0], arguments[1], context) : arguments[1]),
            (arguments[2], hasSecondLength ? EndOf(type, arguments[2], arguments[3], context) : arguments[3])),
        type == SqlTypes.TimestampTz && (hasFirstLength || hasSecondLength) ? Volatility.Stable : Volatility.Immutable);

    private static SqlValue EndOf(SqlType type, SqlValue start, SqlValue length, EvaluationContext context) =>
        start.IsNull || length.IsNull ? SqlValue.Null
        : type == SqlTypes.Time ? TimeFunctions.AddWrapping(start.Integer, length.Interval.Microseconds)
        : SqlValue.From(IntervalMath.AddTo(start.Integer, length.Interval,
            type == SqlTypes.Timestamp ? SqlTimeZone.Utc : context.TimeZone));

    private static SqlValue Overlap(Comparison<SqlValue> compare, (SqlValue Start, SqlValue End) one, (SqlValue Start, SqlValue End) other)
    {
        (one, other) = (InOrder(one), InOrder(other));
        if (one.Start.IsNull || other.Start.IsNull)
            return SqlValue.Null;
        int order = compare(one.Start, other.Start);
        (SqlValue earlierEnd, SqlValue laterStart) = order < 0 ? (one.End, other.Start) : (other.End, one.Start);
        if (order != 0 && !earlierEnd.IsNull && compare(laterStart, earlierEnd) < 0)
            return SqlValue.From(true);
        return one.End.IsNull || other.End.IsNull ? SqlValue.Null : SqlValue.From(order == 0);

        (SqlValue, SqlValue) InOrder((SqlValue Start, SqlValue End) span) =>
            span.Start.IsNull || (!span.End.IsNull && compare(span.Start, span.End) > 0) ? (span.End, span.Start) : span;
    }
}
