using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>Estimates selectivity, the fraction of rows that satisfy conditions. Different columns are assumed to be independent.</summary>
/// <remarks>Columns that do not belong to <paramref name="items"/> are treated as unknown constants.</remarks>
internal sealed class Selectivity(PlanContext plan, IReadOnlyList<JoinItem> items)
{
    public const double Unknown = 0.5;

    private const double OpenRange = 0.2, ClosedRange = 0.01, Pattern = 0.05, Least = 1e-9;
    private const double ArrayLengthDefault = 10;

    // Two columns of a row, such as a commit date and a receipt date, are in one order far more often than a column is beyond a bound.
    private const double ColumnOrder = 0.4;

    // The two bounds of a range are written close together. Searching further back would make a long conjunction quadratic.
    private const int UnpairedBoundsMax = 16;

    private const int SampledAlternativesMax = 200;

    private Dictionary<BoundExpression, double>? _applied;

    /// <summary>Notes that a weaker form of a condition is applied earlier, so that the rows it removes are not counted twice.</summary>
    public void NoteImplied(BoundExpression condition, BoundExpression weaker) =>
        (_applied ??= [])[condition] = _applied.GetValueOrDefault(condition, 1) * Of(weaker);

    public ColumnEstimate? Describe(BoundExpression value)
    {
        while (value is CastValue cast)
            value = cast.Operand;
        return value is SlotValue slot ? items.FirstOrDefault(item => item.Owns(slot.Slot))?.Describe(plan, slot.Slot) : null;
    }

    /// <summary>Estimates the number of distinct combinations of <paramref name="values"/> among <paramref name="rows"/> rows.</summary>
    public double CountGroups(IEnumerable<BoundExpression> values, double rows) => values.Aggregate(1.0,
        (count, value) => Math.Min(count * (Describe(value)?.Distinct ?? ColumnEstimate.DistinctDefault), Math.Max(rows, 1)));

    public double Of(IEnumerable<BoundExpression> conditions)
    {
        double fraction = 1;
        List<Comparison> bounds = [];
        foreach (BoundExpression condition in conditions)
        {
            if (AsComparison(condition) is not { Symbol: "<" or "<=" or ">" or ">=" } bound)
            {
                fraction *= Math.Min(Of(condition) / (_applied?.GetValueOrDefault(condition, 1) ?? 1), 1);
            }
            else if (bounds.TakeLast(UnpairedBoundsMax)
                .FirstOrDefault(other => other.Symbol[0] != bound.Symbol[0] && other.Column.Matches(bound.Column)) is { } opposite)
            {
                bounds.Remove(opposite);
                double? within = OfBound(bound) + OfBound(opposite) - 1 + Describe(bound.Column)?.Statistics?.NullFraction;
                fraction *= within is { } known ? Math.Max(known, ClosedRange / 100) : ClosedRange;
            }
            else
            {
                bounds.Add(bound);
            }
        }

        return Math.Max(bounds.Aggregate(fraction, (product, bound) => product * OfOpenRange(bound)), Least);
    }

    public double Of(BoundExpression condition) => Math.Clamp(condition switch
    {
        ConstantValue constant => constant.Value.Boolean ? 1 : 0,
        LogicValue { IsAnd: true } => Of(condition.Operands),
        LogicValue => OfAny(condition.Operands),
        NotValue => 1 - Of(condition.Operands[0]),
        NullTestValue test => Math.Abs((test.IsNegated ? 1 : 0) - (Describe(test.Operands[0])?.Statistics?.NullFraction ?? Pattern)),
        ArrayComparisonValue { IsMembership: true, Operands: [var column, var array] } => OfEquality(column, array)
            * (array is ConstantValue { Value.IsNull: false } list ? list.Value.Array.Elements.Length
                : array is ArrayValue ? array.Operands.Count : ArrayLengthDefault),
        SlotValue when Describe(condition)?.Statistics is not null =>
            OfEquality(condition, new ConstantValue(SqlTypes.Boolean, SqlValue.From(true))),
        _ => AsComparison(condition) switch
        {
            { Symbol: "=" } equal => OfEquality(equal.Column, equal.Value),
            { Symbol: "<>" } unequal => 1 - OfEquality(unequal.Column, unequal.Value),
            { Symbol: "<" or "<=" or ">" or ">=" } bound => OfOpenRange(bound),
            { Symbol: ['!', ..] } => 1 - Pattern,
            null => Unknown,
            _ => Pattern,
        },
    }, Least, 1);

    // A long list, as of IN, is estimated from an even sample of its alternatives.
    private double OfAny(IReadOnlyList<BoundExpression> alternatives)
    {
        int count = Math.Min(alternatives.Count, SampledAlternativesMax);
        double none = 1;
        for (long i = 0; i < count; i++)
            none *= 1 - Of(alternatives[(int)(i * alternatives.Count / count)]);
        return 1 - (count < alternatives.Count ? Math.Pow(none, (double)alternatives.Count / count) : none);
    }

    private Comparison? AsComparison(BoundExpression condition) => Comparison.Of(condition, slot => items.Any(item => item.Owns(slot)));

    private double OfEquality(BoundExpression column, BoundExpression value)
    {
        (ColumnEstimate? left, ColumnEstimate? right) = (Describe(column), Describe(value));
        if (left is null && right is null)
            return 1 / ColumnEstimate.DistinctDefault;
        if (left?.Statistics is not { } statistics || ConstantOf(value, statistics) is not { } constant)
            return (1 - Math.Min(left?.Statistics?.NullFraction ?? 0, 0.99)) / Math.Max(left?.Distinct ?? 1, right?.Distinct ?? 1);
        int common = Array.FindIndex(statistics.CommonValues, each => statistics.Type.Format.Compare(each, constant) == 0);
        return common >= 0 ? statistics.CommonFractions[common]
            : statistics.OtherFraction / Math.Max(left.Distinct - statistics.CommonValues.Length, 1);
    }

    private double OfOpenRange(Comparison bound) => OfBound(bound) ?? (Describe(bound.Value) is null ? OpenRange : ColumnOrder);

    /// <summary>Returns the selectivity of an inequality, or null if the bound is not a constant or the column has no statistics.</summary>
    private double? OfBound(Comparison bound)
    {
        if (Describe(bound.Column)?.Statistics is not { } statistics || ConstantOf(bound.Value, statistics) is not { } constant
            || statistics.Bounds.Length + statistics.CommonValues.Length == 0)
            return null;
        double common = statistics.CommonFractions.Where((_, i) => Passes(statistics.CommonValues[i])).Sum();
        (int passed, int count) = (statistics.Bounds.Count(Passes), statistics.Bounds.Length);
        bool isLinear = statistics.Type.Format is IntegerFormat
            || statistics.Type == SqlTypes.Date || statistics.Type == SqlTypes.Timestamp || statistics.Type == SqlTypes.TimestampTz;
        if (!isLinear || passed == 0 || passed == count)
            return common + (statistics.OtherFraction * (passed + 0.1) / (count + 0.2));

        // The values are assumed to be spread evenly over the bucket that contains the constant.
        (int inside, int outside) = bound.Symbol[0] == '<' ? (passed - 1, passed) : (count - passed, count - passed - 1);
        double from = statistics.Bounds[inside].Integer, width = statistics.Bounds[outside].Integer - from;
        double part = width == 0 ? 0 : (constant.Integer - from) / width;
        return common + (statistics.OtherFraction * (passed - 1 + part) / (count - 1));

        bool Passes(SqlValue value) => statistics.Type.Format.Compare(value, constant) is var order
            && (order == 0 ? bound.Symbol.Length == 2 : order < 0 == (bound.Symbol[0] == '<'));
    }

    private static SqlValue? ConstantOf(BoundExpression value, ColumnStatistics statistics) => value switch
    {
        not ConstantValue { Value.IsNull: false } => null,
        ConstantValue constant when KeyTypes.HaveSameKeys(statistics.Type, value.Type) => constant.Value,
        ConstantValue time when statistics.Type == SqlTypes.Date && value.Type == SqlTypes.Timestamp =>
            SqlValue.From(time.Value.Integer / TimeSpan.MicrosecondsPerDay),
        _ => null,
    };
}
