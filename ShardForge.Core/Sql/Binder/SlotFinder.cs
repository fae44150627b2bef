using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Finds and replaces the slot references in expressions.</summary>
internal static class SlotFinder
{
    /// <summary>Returns the slot references from left to right.</summary>
    public static IEnumerable<SlotValue> Leaves(BoundExpression expression)
    {
        if (expression is SlotValue only)
        {
            yield return only;
            yield break;
        }

        Stack<(IReadOnlyList<BoundExpression> Operands, int Next)>? outer = null;
        (IReadOnlyList<BoundExpression> operands, int next) = (expression.Operands, 0);
        while (next < operands.Count || outer?.Count > 0)
        {
            if (next == operands.Count)
            {
                (operands, next) = outer!.Pop();
            }
            else if (operands[next++] is SlotValue slot)
            {
                yield return slot;
            }
            else if (operands[next - 1].Operands is { Count: > 0 } inner)
            {
                (outer ??= new()).Push((operands, next));
                (operands, next) = (inner, 0);
            }
        }
    }

    public static IEnumerable<int> All(IEnumerable<BoundExpression> expressions) =>
        expressions.SelectMany(Leaves).Select(static leaf => leaf.Slot);

    /// <summary>
    /// Substitutes expressions for slot references. Returns null if an affected node is of a kind that cannot be rebuilt.
    /// </summary>
    public static BoundExpression? Replace(BoundExpression expression, Func<int, BoundExpression?> valueOf)
    {
        if (expression is SlotValue slot)
            return valueOf(slot.Slot) ?? slot;
        BoundExpression[] operands = [.. expression.Operands.Select(operand => Replace(operand, valueOf)).OfType<BoundExpression>()];
        return operands.Length < expression.Operands.Count ? null : Rebuild(expression, operands);
    }

    /// <summary>Copies a node with new operands. Returns null if that kind of node cannot be rebuilt.</summary>
    public static BoundExpression? Rebuild(BoundExpression expression, BoundExpression[] operands) =>
        operands.SequenceEqual(expression.Operands) ? expression : expression switch
        {
            FunctionValue call => call.With(operands),
            CastValue cast => cast.With(operands[0]),
            ArrayComparisonValue comparison => comparison.With(operands[0], operands[1]),
            LogicValue logic => new LogicValue(logic.IsAnd, operands),
            NotValue => new NotValue(operands[0]),
            BooleanTestValue test => test.With(operands[0]),
            DistinctTestValue test => new DistinctTestValue(operands[0], operands[1], operands[2], test.IsNegated),
            CaseValue => new CaseValue(expression.DeclaredType, expression.Modifier, operands),
            CoalesceValue => new CoalesceValue(expression.DeclaredType, expression.Modifier, operands),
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
    /// <summary>Returns whether an expression calls <c>set_config</c>, or a user's volatile function, which may do that.</summary>
    public static bool MayChangeSettings(BoundExpression expression) =>
        expression is FunctionValue { Function: { Volatility: Volatility.Volatile } and ({ Name: "set_config" } or { Schema: not null }) }
        || expression.Operands.Any(MayChangeSettings);

    /// <summary>Returns whether two copies of an expression may give different values, because a call or a subquery is volatile.</summary>
    public static bool MayDiffer(BoundExpression value) => value.Operands.Any(MayDiffer)
        || value is FunctionValue { Function.Volatility: Volatility.Volatile } or RoutineValue { Routine.Volatility: Volatility.Volatile }
            or SlotValue { Subquery.HasSideEffects: true } or SlotValue { Merged: not null };

    /// <summary>Returns whether two lists of equal length always give the same values. Null stands for a clause that is absent.</summary>
    public static bool AreSame(IEnumerable<BoundExpression?> left, IEnumerable<BoundExpression?> right) => left.Zip(right).All(
        static pair => pair is ({ } one, { } other) ? one.Matches(other) && !MayDiffer(one) : pair is (null, null));

    /// <summary>
    /// Returns whether an expression calls a volatile function, and so must be evaluated exactly as often as the statement specifies.
    /// </summary>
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

    public static bool IsImmutable(BoundExpression value) => value.Operands.All(IsImmutable) && value switch
    {
        // I/O casts and || are marked stable because the text form of some types depends on settings. For other types they are immutable.
        // A cast between arrays is that of their elements.
        CastValue { IsImmutable: false, Type.Element: { } to, Operand.Type.Element: { } from } =>
            HasOneText(to) && HasOneText(from) && to != SqlTypes.Money && from != SqlTypes.Money,
        CastValue { IsImmutable: false } or FunctionValue { Function: { Name: "||", Schema: null, Volatility: Volatility.Stable } } =>
            HasOneText(value.Type) && value.Operands.All(static operand => HasOneText(operand.Type)),
        _ => value is not (ContextValue or FunctionValue { Function.Volatility: not Volatility.Immutable }),
    };

    /// <summary>
    /// Returns whether a type's input and output functions are immutable in PostgreSQL: they depend on no time zone, date style or catalog.
    /// </summary>
    private static bool HasOneText(SqlType type) => !type.Base.Name.StartsWith("reg", StringComparison.Ordinal)
        && type.Base.Category is TypeCategory.Boolean or TypeCategory.Numeric or TypeCategory.String or TypeCategory.Network
            or TypeCategory.BitString or TypeCategory.User;
}
