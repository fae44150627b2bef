using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Finds bounds on a column that follow from a condition which no index can use as it is. The condition is still
/// checked.</summary>
internal sealed class ImpliedBounds(PlanContext plan, TableItem item)
{
    private static readonly ConstantValue s_day = new(SqlTypes.Interval, SqlValue.From(new SqlInterval(0, Days: 1, 0)));

    public IEnumerable<BoundExpression> Of(BoundExpression condition) => condition switch
    {
        SlotValue => [IsEqual(condition, value: true)],
        NotValue { Operands: [SlotValue column] } => [IsEqual(column, value: false)],
        LogicValue { IsAnd: false, Operands: [var beyond, LogicValue { IsAnd: true, Operands: [var tie, ..] }] } => OfKeyset(beyond, tie),
        _ => Comparison.Of(condition, item.Owns) switch
        {
            { Symbol: "~~" or "^@" or "starts_with" } match when match.Value.Type == SqlTypes.Text && match.Column.Type == SqlTypes.Text =>
                OfPrefix(match),
            { Symbol: "=" or "<" or "<=" or ">" or ">=" } times when IsTime(times.Column.Type) && IsTime(times.Value.Type)
                && times.Column.Type != times.Value.Type => OfTimes(times),
            _ => [],
        },
    };

    /// <summary><c>a &gt; x or (a = x and …)</c>, which is also what <c>(a, b) &gt; (x, y)</c> stands for.</summary>
    private IEnumerable<BoundExpression> OfKeyset(BoundExpression beyond, BoundExpression tie) =>
        Comparison.Of(beyond, item.Owns) is { Symbol: "<" or ">" } bound && Comparison.Of(tie, item.Owns) is { Symbol: "=" } equal
        && bound.Column.Matches(equal.Column) && bound.Value.Matches(equal.Value)
            ? [Operate(bound.Column, bound.Symbol + "=", bound.Value)] : [];

    private IEnumerable<BoundExpression> OfPrefix(Comparison match)
    {
        if (match.Value is not ConstantValue { Value.IsNull: false } pattern)
            return [];
        string prefix = pattern.Value.Text;
        if (match.Symbol == "~~" && prefix.AsSpan().IndexOfAny('%', '_', '\\') is >= 0 and int end)
            prefix = prefix[..end];

        // The last character must have a successor that is a character by itself.
        prefix = prefix[..(prefix.AsSpan().LastIndexOfAnyInRange('\u0001', '\uD7FE') + 1)];
        return prefix.Length == 0 ? [] :
        [
            Operate(match.Column, ">=", new ConstantValue(SqlTypes.Text, SqlValue.From(prefix))),
            Operate(match.Column, "<", new ConstantValue(SqlTypes.Text, SqlValue.From(prefix[..^1] + (char)(prefix[^1] + 1)))),
        ];
    }

    /// <summary>A conversion to the column's type may cut off the time of day or meet a change of clocks; a day of slack
    /// covers both.</summary>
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
