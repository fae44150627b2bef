using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;

namespace ShardForge.Sql.Binder;

/// <summary>Splits conditions into conjuncts (the operands of AND), and derives simpler conditions from them.</summary>
internal static class Conjunction
{
    public static List<BoundExpression> Split(BoundExpression condition) =>
        condition is LogicValue { IsAnd: true } ? [.. condition.Operands.SelectMany(Split)] : [condition];

    /// <summary>
    /// Factors common conjuncts out of an OR. <c>(a and b) or (a and c)</c> becomes <c>a</c> and <c>b or c</c>, so that a join or an index
    /// can use <c>a</c>.
    /// </summary>
    /// <remarks>A conjunct with a guarded step stays in its branch, because it may have no value outside it.</remarks>
    public static List<BoundExpression> Factor(BoundExpression condition, SubquerySet steps)
    {
        if (condition is not LogicValue { IsAnd: false })
            return [condition];
        List<BoundExpression> common =
            FindCommon(condition.Operands).FindAll(part => steps.NeededBy([part]).TrueForAll(static step => step.Guards.Count == 0));
        if (common.Count == 0)
            return [condition];
        List<BoundExpression>[] choices = [.. condition.Operands.Select(Split)];
        foreach (List<BoundExpression> choice in choices)
            choice.RemoveAll(part => common.Exists(part.Matches));
        return Array.Exists(choices, static choice => choice.Count == 0) ? common
            : [.. common, new LogicValue(isAnd: false, [.. choices.Select(static choice => Of(choice))])];
    }

    /// <summary>Returns the conjuncts of an OR's first branch that all its branches have.</summary>
    public static List<BoundExpression> FindCommon(IReadOnlyList<BoundExpression> branches)
    {
        List<BoundExpression>[] choices = [.. branches.Select(Split)];
        return choices[0].FindAll(part => Array.TrueForAll(choices, choice => choice.Exists(part.Matches)));
    }

    /// <summary>
    /// Derives a weaker condition that reads only the slots for which <paramref name="isMeant"/> is true. For example, <c>(a = 1 and b) or
    /// (a = 2 and c)</c> implies <c>a = 1 or a = 2</c>.
    /// </summary>
    /// <returns>A condition that cannot raise an error, or null if some branch of the OR does not restrict those slots.</returns>
    public static BoundExpression? Weaken(BoundExpression condition, Func<int, bool> isMeant)
    {
        if (condition is not LogicValue logic)
            return IsPlainTest(condition) && SlotFinder.All([condition]).ToArray() is [_, ..] read && read.All(isMeant) ? condition : null;
        BoundExpression[] parts = [.. logic.Operands.Select(operand => Weaken(operand, isMeant)).OfType<BoundExpression>()];
        return logic.IsAnd ? parts.Length == 0 ? null : Of(parts)
            : parts.Length == logic.Operands.Count ? new LogicValue(isAnd: false, parts) : null;
    }

    private static bool IsPlainTest(BoundExpression test) =>
        test is NullTestValue or FunctionValue { Function: { Name: "=" or "<>" or "<" or "<=" or ">" or ">=", IsNative: true } }
        && test.Operands.All(static operand => !operand.Type.IsRow && !operand.Type.IsArray
            && (operand is CastValue { IsRelabelling: true } cast ? cast.Operand : operand)
                is SlotValue or ConstantValue or ParameterValue);

    public static BoundExpression Of(IReadOnlyList<BoundExpression> parts) =>
        parts is [var only] ? only : new LogicValue(isAnd: true, parts);

    /// <summary>Returns whether the condition cannot be true when all slots selected by <paramref name="isNull"/> are NULL.</summary>
    public static bool RejectsNulls(BoundExpression condition, Func<int, bool> isNull) => condition switch
    {
        LogicValue { IsAnd: true } => condition.Operands.Any(operand => RejectsNulls(operand, isNull)),
        LogicValue => condition.Operands.All(operand => RejectsNulls(operand, isNull)),
        NullTestValue { IsNegated: true } or ArrayComparisonValue { IsMembership: true } => GivesNull(condition.Operands[0], isNull),
        _ => GivesNull(condition, isNull),
    };

    private static bool GivesNull(BoundExpression value, Func<int, bool> isNull) => value is SlotValue slot ? isNull(slot.Slot)
        : value is FunctionValue { Function.IsStrict: true } or CastValue or NotValue
            && value.Operands.Any(operand => GivesNull(operand, isNull));
}
