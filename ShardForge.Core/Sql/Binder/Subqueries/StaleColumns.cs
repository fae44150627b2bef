using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>Refuses a column of a view or subquery if it reads a setting that an earlier item of the same list changes.</summary>
/// <remarks>PostgreSQL merges the two queries, and so computes the column after the change. Here it has been computed before.</remarks>
internal static class StaleColumns
{
    private const StringComparison AnyCase = StringComparison.OrdinalIgnoreCase;

    public static void Refuse(BindContext plan, Scope scope, SlotValue column)
    {
        if (plan is { View: null, Written: null } && scope.Subqueries.Exists(step => step.ChangesSettings
            && Reads(plan, column, step.Arguments is [var call] && OrderedCalls.IsSetConfig(call) ? NameIn(call) : null, seen: [])))
            throw SqlException.NotSupported("Changing a setting before a subquery's column that reads it", column.Position);
    }

    /// <remarks><paramref name="setting"/> is null if its name is not known.</remarks>
    private static bool Reads(BindContext plan, BoundExpression value, string? setting, HashSet<int> seen)
    {
        StackGuard.Check();
        return value.Operands.Any(operand => Reads(plan, operand, setting, seen)) || value switch
        {
            SlotValue { Definition: { } inner } slot =>
                seen.Add(slot.Slot) && inner.CanBePulledUp() && !inner.Table.IsNullable && Reads(plan, inner.Value, setting, seen),
            FunctionValue { Function: { Name: "current_setting", Schema: null } } =>
                setting is null || NameIn(value)?.Equals(setting, AnyCase) != false,
            FunctionValue { Function: { Schema: not null } inlined } => IsNamedIn(inlined.Name),
            RoutineValue call => IsNamedIn(call.Routine.Name),
            ContextValue when value.Type.IsString => setting is "ROLE" or "SEARCH_PATH",
            _ => setting is "TIMEZONE" or "DATESTYLE" or "INTERVALSTYLE" && value.Operands.Count > 0 && !VolatilityCheck.IsImmutable(value),
        };

        bool IsNamedIn(string routine) => setting is not null
            && plan.Catalog.Defined.OverloadsOf(routine)?.Any(each => each.Body.Contains($"'{setting}'", AnyCase)) == true;
    }

    private static string? NameIn(BoundExpression call) =>
        call.Operands[0] is ConstantValue { Value.IsNull: false } name ? name.Value.Text.ToUpperInvariant() : null;
}
