using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// Derives index conditions from conditions that no index can use directly, such as <c>a like 'x%'</c>. The original condition is still
/// checked.
/// </summary>
internal sealed class ImpliedBounds(PlanContext plan, TableItem item)
{
    private static readonly ConstantValue s_day = new(SqlTypes.Interval, SqlValue.From(new SqlInterval(0, Days: 1, 0)));

    public IEnumerable<BoundExpression> Of(BoundExpression condition) => condition switch
    {
        SlotValue => [IsEqual(condition, value: true)],
        NotValue { Operands: [SlotValue column] } => [IsEqual(column, value: false)],
        BooleanTestValue { Only: { } only, Operands: [SlotValue column] } => [IsEqual(column, only)],
        FunctionValue { Function.Name: "=", Operands: [FunctionValue test, ConstantValue { Value: { IsNull: false, Boolean: true } }] }
            when test.Type == SqlTypes.Boolean => [test, .. Of(test)],
        LogicValue { IsAnd: false } choice when choice.Operands.Any(static each => each is LogicValue) => OfKeyset(choice.Operands),
        _ => SystemColumns.FindKeyConditions(plan, condition, item.Owns) ?? Comparison.Of(condition, item.Owns) switch
        {
            { Value: ConstantValue } match when IsMatch(match) => OfPrefix(match),
            { Symbol: "=" or "<" or "<=" or ">" or ">=" } times when IsTime(times.Column.Type) && IsTime(times.Value.Type)
                && times.Column.Type != times.Value.Type => OfTimes(times),
            _ => [],
        },
    };

    /// <summary>
    /// Derives index conditions that hold unless a test on the parameters is true. Returns null if the condition has none of these forms.
    /// </summary>
    /// <remarks><code>
    /// condition                  implies              unless
    /// $1 is null or a = $1       a = $1               $1 is null
    /// a = coalesce($1, a)        a = $1               $1 is null
    /// a is not distinct from $1  a = $1               $1 is null
    /// a like $1                  a between two texts  the pattern has no fixed prefix
    /// </code></remarks>
    public (BoundExpression Unless, IReadOnlyList<BoundExpression> Implied)? FindOptional(BoundExpression condition)
    {
        if (condition is LogicValue { IsAnd: false } && condition.Operands.ToLookup(item.IsKnownBeforeScan) is { Count: 2 } parts)
        {
            return (new LogicValue(isAnd: false, [.. parts[true]]),
                parts[false].ToArray() is var rest && rest is [var only] ? Conjunction.Split(only) : [new LogicValue(isAnd: false, rest)]);
        }

        if (condition is DistinctTestValue { IsNegated: true, Operands: [_, _, var equality] }
            && Comparison.Of(equality, item.Owns) is { Value: { Type.IsRow: false } other } && item.IsKnownBeforeScan(other))
        {
            return (new NullTestValue(other, isNegated: false), [equality]);
        }

        return Comparison.Of(condition, item.Owns) switch
        {
            { Symbol: "=", Value: CoalesceValue { Operands: [var given, _] } } equal when item.IsKnownBeforeScan(given)
                && !given.Type.IsRow =>
                (new NullTestValue(given, isNegated: false), [Operate(equal.Column, "=", given)]),
            { Value: not ConstantValue } match when IsMatch(match) =>
                (new NullTestValue(new PatternBound(match.Symbol, match.Value, isEnd: false), isNegated: false), OfPrefix(match)),
            _ => null,
        };
    }

    /// <summary>
    /// Derives <c>a &gt;= x</c> from <c>a &gt; x or (a = x and …)</c>, which is how the keyset pagination condition <c>(a, b) &gt; (x,
    /// y)</c> is bound.
    /// </summary>
    private IEnumerable<BoundExpression> OfKeyset(IReadOnlyList<BoundExpression> branches) =>
        branches.Select(branch => Comparison.Of(branch, item.Owns)).FirstOrDefault(static each => each?.Symbol is "<" or ">") is { } bound
        && branches.All(branch => Conjunction.Split(branch).Exists(part => Comparison.Of(part, item.Owns) is { } own
            && (own.Symbol == "=" || own.Symbol == bound.Symbol) && bound.Column.Matches(own.Column) && bound.Value.Matches(own.Value)))
            ? [Operate(bound.Column, bound.Symbol + "=", bound.Value)] : [];

    private bool IsMatch(Comparison match) =>
        PatternBound.IsMatch(match.Symbol) && match.Value.Type == SqlTypes.Text && match.Column.Type == SqlTypes.Text
        && match.Column.Type.Collation?.IsDeterministic != false && item.IsKnownBeforeScan(match.Value);

    private BoundExpression[] OfPrefix(Comparison match)
    {
        BoundExpression Bound(bool isEnd) => new PatternBound(match.Symbol, match.Value, isEnd) is var bound && match.Value is ConstantValue
            ? new ConstantValue(SqlTypes.Text, bound.Evaluate([], EvaluationRun.ForConstants)) : bound;
        BoundExpression column = match.Column.Type.Collation is { IsBinary: false }
            ? CollationBinder.Relabel(match.Column, null) : match.Column;
        return Bound(isEnd: false) is not ConstantValue { Value.IsNull: true } and var start
            ? [Operate(column, ">=", start), Operate(column, "<", Bound(isEnd: true))] : [];
    }

    /// <summary>
    /// Derives bounds from a comparison of different date and time types. Casting to the column's type may drop the time of day or cross a
    /// daylight saving change, and one day of slack covers both.
    /// </summary>
    private IEnumerable<BoundExpression> OfTimes(Comparison times)
    {
        bool needsSlack = times.Value.Type == SqlTypes.TimestampTz;
        if (times.Symbol[0] != '<')
            yield return Operate(times.Column, ">=", Convert(needsSlack ? Operate(times.Value, "-", s_day) : times.Value));
        if (times.Symbol[0] != '>')
            yield return Operate(times.Column, "<=", Convert(needsSlack ? Operate(times.Value, "+", s_day) : times.Value));

        BoundExpression Convert(BoundExpression value) =>
            plan.Types.Convert(value, times.Column.Type, TypeModifier.None, CastContext.Assignment, position: 0)!;
    }

    private static bool IsTime(SqlType type) => type == SqlTypes.Date || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz;

    private BoundExpression IsEqual(BoundExpression column, bool value) =>
        Operate(column, "=", new ConstantValue(SqlTypes.Boolean, SqlValue.From(value)));

    private BoundExpression Operate(BoundExpression left, string symbol, BoundExpression right) =>
        plan.Expressions.Operate(new OperatorName(0, null, symbol), left, right);
}
