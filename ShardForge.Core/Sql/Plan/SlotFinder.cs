using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Plan;

/// <summary>Which places of the row an expression reads.</summary>
internal static class SlotFinder
{
    public static IEnumerable<SlotValue> Leaves(BoundExpression expression) =>
        expression is SlotValue slot ? [slot] : expression.Operands.SelectMany(Leaves);

    public static IEnumerable<int> All(IEnumerable<BoundExpression> expressions) =>
        expressions.SelectMany(Leaves).Select(static leaf => leaf.Slot);

    /// <summary>The expression with others in some of its places; null: it has a part that cannot be rebuilt.</summary>
    public static BoundExpression? Replace(BoundExpression expression, Func<int, BoundExpression?> valueOf)
    {
        if (expression is SlotValue slot)
            return valueOf(slot.Slot) ?? slot;
        BoundExpression[] operands = [.. expression.Operands.Select(operand => Replace(operand, valueOf)).OfType<BoundExpression>()];
        return operands.Length < expression.Operands.Count ? null : Rebuild(expression, operands);
    }

    /// <summary>The expression with other operands; null: it is of a kind that cannot be rebuilt.</summary>
    public static BoundExpression? Rebuild(BoundExpression expression, BoundExpression[] operands) =>
        operands.SequenceEqual(expression.Operands) ? expression : expression switch
        {
            FunctionValue call => call.With(operands),
            CastValue cast => cast.With(operands[0]),
            ArrayComparisonValue comparison => comparison.With(operands[0], operands[1]),
            LogicValue logic => new LogicValue(logic.IsAnd, operands),
            NotValue => new NotValue(operands[0]),
            NullTestValue test => new NullTestValue(operands[0], test.IsNegated),
            _ => null,
        };

    public static bool Any(BoundExpression expression, Func<int, bool> isMeant)
    {
        if (expression is SlotValue slot)
            return isMeant(slot.Slot);
        for (int i = 0; i < expression.Operands.Count; i++)
        {
            if (Any(expression.Operands[i], isMeant))
                return true;
        }

        return false;
    }
}

internal static class VolatilityCheck
{
    /// <summary>It may give something else each time, so it is computed as often as the statement says.</summary>
    public static bool IsVolatile(BoundExpression expression)
    {
        if (expression is FunctionValue { Function.Volatility: Volatility.Volatile })
            return true;
        for (int i = 0; i < expression.Operands.Count; i++)
        {
            if (IsVolatile(expression.Operands[i]))
                return true;
        }

        return false;
    }
}
