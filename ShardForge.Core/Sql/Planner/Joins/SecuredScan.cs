using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Plans the scan of a table under row-level security, or behind a security barrier view that is changed.</summary>
/// <remarks>
/// <c>where 1 / (salary - 5000) = 0</c> would reveal a hidden salary by its error, so the statement's conditions are evaluated only for the
/// rows that the policies let through. Leakproof conditions, which can neither fail nor show their arguments, are exempt, and can therefore
/// choose an index together with the policies.
/// </remarks>
internal static class SecuredScan
{
    public static AccessPath Plan(PlanContext plan, TableItem item, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        ILookup<bool, BoundExpression> byLeak = conditions.ToLookup(condition => IsLeakproof(condition, item));
        BoundExpression[] later = [.. byLeak[false]];
        double fraction = new Selectivity(plan, [item]).Of(later);
        RowGoal inner = later.Length == 0 ? goal
            : goal.Order is [{ Nearest: not null }] ? goal with { Rows = goal.Rows / fraction } : new(goal.Order);
        return JoinPlanner.Plan(plan, [item.WithoutLastBarrier()], [.. item.Barriers[^1], .. byLeak[true]], inner).Filter(later, fraction);
    }

    private static bool IsLeakproof(BoundExpression value, TableItem item) => item.IsKnownBeforeScan(value) || (value switch
    {
        SlotValue or LogicValue or NotValue or NullTestValue or BooleanTestValue => true,
        CastValue cast => cast.IsRelabelling
            || (cast.Type.Format is IntegerFormat && cast.Operand.Type.Format is IntegerFormat
                && cast.Type.Length >= cast.Operand.Type.Length),
        FunctionValue { Function: { Schema: null, Name: var name }, Operands: [var left, _] } => IsComparison(name, left.Type),
        ArrayComparisonValue any => IsComparison(any.Comparison.Name, value.Operands[0].Type),
        _ => false,
    } && value.Operands.All(operand => IsLeakproof(operand, item)));

    // Rows and arrays can hold values without an order, and fail only when those are reached.
    private static bool IsComparison(string name, SqlType type) =>
        name is "=" or "<>" or "<" or "<=" or ">" or ">=" && type is { IsRow: false, IsArray: false };
}
