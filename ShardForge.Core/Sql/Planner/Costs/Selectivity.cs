using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Types;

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

    // The bounds of a range are written close together. Searching further back would make a long conjunction quadratic.
    private const int OpenRangesMax = 16;

    private const int SampledAlternativesMax = 200;

    private Dictionary<BoundExpression, double>? _applied;

    /// <summary>Notes that a weaker form of a condition is applied earlier, so that the rows it removes are not counted twice.</summary>
    public void NoteImplied(BoundExpression condition, BoundExpression weaker) =>
        (_applied ??= [])[condition] = _applied.GetValueOrDefault(condition, 1) * Of(weaker);

    public ColumnEstimate? Describe(BoundExpression value)
    {
        if (value is SlotValue slot)
            return OwnerOf(slot)?.Describe(plan, slot.Slot);
        ColumnEstimate? indexed = SlotFinder.Leaves(value).FirstOrDefault() is { } leaf ? OwnerOf(leaf)?.Describe(plan, value) : null;
        return indexed ?? (value is CastValue ? Describe(value.Operands[0]) : null);
    }

    private JoinItem? OwnerOf(SlotValue column) => items.FirstOrDefault(item => item.Owns(column.Slot));

    /// <summary>Returns whether the estimate of a condition rests on its values, which it cannot if they change with each row.</summary>
    public bool KnowsValuesOf(BoundExpression condition) => condition switch
    {
        LogicValue => condition.Operands.All(KnowsValuesOf),
        ArrayComparisonValue { Operands: [_, var array] } => plan.Values.Include(array),
        _ => condition is NullTestValue || (AsComparison(condition) is { } comparison && plan.Values.Include(comparison.Value)),
    };

    /// <summary>Estimates the number of distinct combinations of <paramref name="values"/> among <paramref name="rows"/> rows.</summary>
    public double CountGroups(IEnumerable<BoundExpression> values, double rows) => values.Aggregate(1.0,
        (count, value) => Math.Min(count * (Describe(value)?.Distinct ?? ColumnEstimate.DistinctDefault), Math.Max(rows, 1)));

    public double Of(IEnumerable<BoundExpression> conditions)
    {
        double fraction = 1;
        List<List<Comparison>> ranges = [];
        foreach (BoundExpression condition in conditions)
        {
            if (AsComparison(condition) is not { Symbol: "<" or "<=" or ">" or ">=" } bound)
                fraction *= Math.Min(Of(condition) / (_applied?.GetValueOrDefault(condition, 1) ?? 1), 1);
            else if (ranges.TakeLast(OpenRangesMax).FirstOrDefault(range => range[0].Column.Matches(bound.Column)) is { } same)
                same.Add(bound);
            else
                ranges.Add([bound]);
        }

        return Math.Max(ranges.Aggregate(fraction, (product, range) => product * OfRange(range)), Least);
    }

    public double Of(BoundExpression condition) => Math.Clamp(condition switch
    {
        ConstantValue constant => constant.Value.Boolean ? 1 : 0,
        LogicValue { IsAnd: true } => Of(condition.Operands),
        LogicValue => OfAny(condition.Operands),
        NotValue { Operands: [SlotValue flag] } when OfFlag(flag, value: false) is { } fraction => fraction,
        NotValue => 1 - Of(condition.Operands[0]),
        NullTestValue test => Math.Abs((test.IsNegated ? 1 : 0) - (Describe(test.Operands[0])?.Statistics?.NullFraction ?? Pattern)),
        ArrayComparisonValue { IsMembership: true, Operands: [var column, var array] } => OfArray(column, array),
        ArrayComparisonValue { IsAll: true, Comparison.Name: "<>", Operands: [var column, var array] } =>
            NotNullShare(column) - OfArray(column, array),
        DistinctTestValue { IsNegated: true, Operands: [_, _, var equality] } => Of(equality),
        DistinctTestValue { Operands: [_, _, var equality] } => 1 - Of(equality),
        BooleanTestValue { Only: { } only, Operands: [SlotValue flag] } => OfFlag(flag, only) ?? Unknown,
        SlotValue => OfFlag(condition, value: true) ?? Unknown,
        _ => AsComparison(condition) switch
        {
            { Symbol: "=" } equal => OfEquality(equal.Column, equal.Value),
            { Symbol: "<>" } unequal => NotNullShare(unequal.Column) - OfEquality(unequal.Column, unequal.Value),
            { Symbol: "<" or "<=" or ">" or ">=" } bound => OfRange([bound]),
            { Symbol: ['!', ..] } => 1 - Pattern,
            { } match when PatternBound.IsMatch(match.Symbol) && Describe(match.Column) is { } column =>
                ValueSelectivity.OfPattern(plan.Values, column, match, Pattern) ?? Pattern,
            null => Unknown,
            _ => Pattern,
        },
    }, Least, 1);

    // A long list, as of IN, is estimated from an even sample of its alternatives.
    private double OfAny(IReadOnlyList<BoundExpression> alternatives)
    {
        if (OfList(alternatives) is { } listed)
            return listed;
        int count = Math.Min(alternatives.Count, SampledAlternativesMax);
        double none = 1;
        for (long i = 0; i < count; i++)
            none *= 1 - Of(alternatives[(int)(i * alternatives.Count / count)]);
        return 1 - (count < alternatives.Count ? Math.Pow(none, (double)alternatives.Count / count) : none);
    }

    private Comparison? AsComparison(BoundExpression condition) => Comparison.Of(condition, slot => items.Any(item => item.Owns(slot)));

    private double? OfList(IReadOnlyList<BoundExpression> alternatives)
    {
        if (AsComparison(alternatives[0]) is not { Symbol: "=" } first || Describe(first.Column) is not { } column)
            return null;
        BoundExpression[] values = [.. alternatives.Select(AsComparison)
            .TakeWhile(each => each is { Symbol: "=" } && each.Column.Matches(first.Column)).Select(static each => each!.Value)];
        return values.Length == alternatives.Count ? ValueSelectivity.OfList(plan.Values, column, values) : null;
    }

    private double OfArray(BoundExpression value, BoundExpression array)
    {
        ColumnEstimate? column = Describe(value);
        double average = Average(column, Describe(array));
        return (column is null ? null : ValueSelectivity.OfArray(plan.Values, column, array, average))
            ?? average * (array is ConstantValue { Value.IsNull: false } list ? list.Value.Array.Elements.Length
                : array is ArrayValue ? array.Operands.Count : ArrayLengthDefault);
    }

    private double? OfFlag(BoundExpression flag, bool value) =>
        Describe(flag)?.Statistics is null ? null : OfEquality(flag, new ConstantValue(SqlTypes.Boolean, SqlValue.From(value)));

    private double OfEquality(BoundExpression column, BoundExpression value) =>
        (Describe(column) is { } left ? ValueSelectivity.OfList(plan.Values, left, [value]) : null)
            ?? Average(Describe(column), Describe(value));

    private static double Average(ColumnEstimate? left, ColumnEstimate? right) => left is null && right is null
        ? 1 / ColumnEstimate.DistinctDefault
        : (1 - Math.Min(left?.Statistics?.NullFraction ?? 0, 0.99)) / Math.Max(left?.Distinct ?? 1, right?.Distinct ?? 1);

    private double NotNullShare(BoundExpression column) => 1 - (Describe(column)?.Statistics?.NullFraction ?? 0);

    /// <summary>Estimates all inequalities on one column together.</summary>
    private double OfRange(List<Comparison> bounds)
    {
        ColumnEstimate? column = Describe(bounds[0].Column);
        Comparison[] known =
            column is null ? [] : [.. bounds.Where(bound => ValueSelectivity.CanEstimate(plan.Values, column, bound.Value))];
        double? measured = known.Length == 0 ? null : ValueSelectivity.OfRange(plan.Values, column!, known);
        Comparison[] others = [.. measured is null ? bounds : bounds.Except(known)];
        if (bounds.Exists(bound => bound.Symbol[0] != bounds[0].Symbol[0]))
            return Math.Clamp(measured ?? 1, ClosedRange / 100, others.Length == 0 ? 1 : ClosedRange);
        return others.Aggregate(measured ?? 1, (product, bound) => product * (Describe(bound.Value) is null ? OpenRange : ColumnOrder));
    }
}
