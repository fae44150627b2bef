using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>Estimates comparisons of one column with known values, from its common values and its histogram.</summary>
/// <remarks>Each method returns null if the column has no statistics, or a value is not known or has an unrelated type.</remarks>
internal static class ValueSelectivity
{
    // A longer list is estimated from an even sample of its values.
    private const int SampledValuesMax = 200;

    private enum Question
    {
        List,
        Array,
    }

    /// <summary>Estimates an equality with any of the values.</summary>
    public static double? OfList(KnownValues known, ColumnEstimate column, BoundExpression[] values)
    {
        // Without common values, all have the same frequency, so the plan need not depend on them.
        if (column.Statistics is not { CommonValues: [_, ..] } statistics || !Array.TrueForAll(values, each => Fits(statistics, each.Type)))
            return null;
        SqlType type = values[0].Type;
        return Array.Exists(values, value => !KeyTypes.HaveSameKeys(type, value.Type)) ? null
            : known.Estimate((column, Question.List), values, list => CountRows(column, type, list)) / column.TableRows;
    }

    /// <summary>Estimates <c>= any (array)</c>. If only the length helps, each element has <paramref name="average"/>.</summary>
    public static double? OfArray(KnownValues known, ColumnEstimate column, BoundExpression array, double average)
    {
        SqlType type = array.Type.Element!;
        bool hasCommon = column.Statistics is { CommonValues: [_, ..] } statistics && Fits(statistics, type);
        return known.Estimate((column, Question.Array), [array], values => values[0].IsNull ? 0
            : hasCommon ? CountRows(column, type, values[0].Array.AsSpan())
            : Math.Min(values[0].Array.AsSpan().Length * average, 1) * column.TableRows) / column.TableRows;
    }

    public static bool CanEstimate(KnownValues known, ColumnEstimate column, BoundExpression value) =>
        column.Statistics is { Distribution.IsEmpty: false } statistics && Fits(statistics, value.Type) && known.Include(value);

    /// <summary>Estimates inequalities for which <see cref="CanEstimate"/> is true. The tightest in each direction counts.</summary>
    public static double? OfRange(KnownValues known, ColumnEstimate column, Comparison[] bounds)
    {
        ColumnStatistics statistics = column.Statistics!;
        (string Symbol, SqlType Type)[] kinds = Array.ConvertAll(bounds, static bound => (bound.Symbol, bound.Value.Type));
        string symbols = string.Join(' ', bounds.Select(static bound => bound.Symbol));
        return known.Estimate((column, symbols), Array.ConvertAll(bounds, static bound => bound.Value), Count) / column.TableRows;

        double Count(SqlValue[] values)
        {
            RangeEnd? low = null, high = null;
            for (int i = 0; i < values.Length; i++)
            {
                if (values[i].IsNull)
                    return 0;
                RangeEnd end = new(Convert(statistics, kinds[i].Type, values[i]), IsInclusive: kinds[i].Symbol.Length == 2);
                if (kinds[i].Symbol[0] == '>')
                    low = low is { } other && statistics.Type.Format.Compare(other.Value, end.Value) > 0 ? low : end;
                else
                    high = high is { } other && statistics.Type.Format.Compare(other.Value, end.Value) < 0 ? high : end;
            }

            return statistics.Distribution.Between(low, high, column.Unseen) * column.TableRows;
        }
    }

    /// <summary>Estimates a pattern by the range of its fixed prefix, or as <paramref name="otherwise"/> without one.</summary>
    public static double? OfPattern(KnownValues known, ColumnEstimate column, Comparison match, double otherwise)
    {
        if (column.Statistics is not { Distribution.IsEmpty: false } statistics || !KeyTypes.IsText(statistics.Type)
            || !KeyTypes.IsText(match.Value.Type))
            return null;
        BoundExpression[] ends =
            [new PatternBound(match.Symbol, match.Value, isEnd: false), new PatternBound(match.Symbol, match.Value, isEnd: true)];
        return known.Estimate((column, match.Symbol), ends, values => column.TableRows * (values[0].IsNull ? otherwise
            : statistics.Distribution.OfPrefix(values[0], values[1]))) / column.TableRows;
    }

    private static double CountRows(ColumnEstimate column, SqlType type, ReadOnlySpan<SqlValue> values)
    {
        ColumnStatistics statistics = column.Statistics!;
        int count = Math.Min(values.Length, SampledValuesMax);
        double sum = 0;
        for (long i = 0; i < count; i++)
        {
            SqlValue value = Convert(statistics, type, values[(int)(i * values.Length / count)]);
            sum += statistics.Distribution.Of(value, column.Distinct, column.Unseen);
        }

        return count == 0 ? 0 : Math.Min(sum * values.Length / count, 1) * column.TableRows;
    }

    private static bool Fits(ColumnStatistics statistics, SqlType type) =>
        KeyTypes.HaveSameKeys(statistics.Type, type) || (IsTime(statistics.Type) && IsTime(type));

    private static bool IsTime(SqlType type) => type == SqlTypes.Date || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz;

    // An estimate can ignore the time zone.
    private static SqlValue Convert(ColumnStatistics statistics, SqlType type, SqlValue value) =>
        value.IsNull || type == SqlTypes.Date == (statistics.Type == SqlTypes.Date) ? value
        : type == SqlTypes.Date ? SqlValue.From(long.CreateSaturating((Int128)value.Integer * TimeSpan.MicrosecondsPerDay))
        : SqlValue.From(value.Integer / TimeSpan.MicrosecondsPerDay);
}
