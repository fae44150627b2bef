using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;
using Operation = ShardForge.Sql.Binder.Aggregates.DistanceThreshold.Operation;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Finds the conditions of a join that limit the distance by which its rows are ordered.</summary>
internal sealed class ThresholdFinder(PlanContext plan, IReadOnlyList<JoinItem> items, BoundExpression distance)
{
    private const int StepsMax = 4;

    public DistanceThreshold? Find(BoundExpression condition)
    {
        IReadOnlyList<BoundExpression> choices = condition is LogicValue { IsAnd: false } ? condition.Operands : [condition];
        ILookup<bool, BoundExpression> known = choices.ToLookup(IsKnown);
        if (known[false].ToArray() is not [FunctionValue { Function: { Schema: null, Name: "<" or "<=" or ">" or ">=" } } test]
            || test.Operands is not [var left, var right] || IsNumber(left) == IsNumber(right))
        {
            return null;
        }

        (BoundExpression measure, BoundExpression limit) = IsNumber(right) ? (left, right) : (right, left);
        bool isUpper = test.Function.Name[0] == (ReferenceEquals(limit, right) ? '<' : '>');
        return Unwrap(measure, new(condition, limit, isUpper) { Unless = [.. known[true]] });
    }

    private DistanceThreshold? Unwrap(BoundExpression value, DistanceThreshold found)
    {
        if (value.Matches(distance))
            return found;
        if (value is not FunctionValue call || call.Type != SqlTypes.Float8 || found.Steps.Length == StepsMax)
            return null;
        if (VectorPath.MetricOf(call) != VectorMetric.None)
        {
            (BoundExpression column, BoundExpression target) =
                IsKnown(call.Operands[1]) ? (call.Operands[0], call.Operands[1]) : (call.Operands[1], call.Operands[0]);
            return VectorPath.MetricOf(call) == VectorPath.MetricOf(distance) && IsKnown(target) && !IsKnown(column)
                && distance.Operands.Any(column.Matches) ? found with { Target = target } : null;
        }

        return (call.Function.Schema is null ? call.Function.Name : "", call.Operands) switch
        {
            ("-", [var only]) => Inside(only, Operation.SubtractFrom, operand: null),
            ("-", [var left, var right]) when IsNumber(left) => Inside(right, Operation.SubtractFrom, left),
            ("-", [var left, var right]) when IsNumber(right) => Inside(left, Operation.Subtract, right),
            ("+", [var left, var right]) when IsNumber(left) => Inside(right, Operation.Add, left),
            ("+", [var left, var right]) when IsNumber(right) => Inside(left, Operation.Add, right),
            ("*", [var left, var right]) when IsNumber(left) => Inside(right, Operation.Multiply, left),
            ("*", [var left, var right]) when IsNumber(right) => Inside(left, Operation.Multiply, right),
            ("/", [var left, var right]) when IsNumber(right) => Inside(left, Operation.Divide, right),
            _ => null,
        };

        DistanceThreshold? Inside(BoundExpression inner, Operation operation, BoundExpression? operand) =>
            Unwrap(inner, found with { Steps = [.. found.Steps, (operation, operand)] });
    }

    private bool IsNumber(BoundExpression value) => (value.Type == SqlTypes.Float8 || value.Type == SqlTypes.Float4) && IsKnown(value);

    private bool IsKnown(BoundExpression value) => !SlotFinder.Any(value, slot => items.Any(item => item.Owns(slot)))
        && !VolatilityCheck.IsVolatile(value) && plan.Subqueries.ConditionSubqueries.NeededBy([value])
            .TrueForAll(static query => query is { IsSingleValue: true, HasSideEffects: false });
}
