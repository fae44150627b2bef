using System.Text.RegularExpressions;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>Refuses a column of a view or subquery if it reads a setting that an earlier item of the same list changes.</summary>
/// <remarks>PostgreSQL merges the two queries, and so computes the column after the change. Here it has been computed before.</remarks>
internal static partial class StaleColumns
{
    private const StringComparison AnyCase = StringComparison.OrdinalIgnoreCase;

    public static void Refuse(BindContext plan, Scope scope, SlotValue column)
    {
        if (plan is { View: null, Written: null } && scope.Subqueries.Exists(static step => step.ChangesSettings)
            && FindSettings(plan, column, seen: []).Any(name => scope.Subqueries.Exists(step => Changes(plan, step, name))))
            throw SqlException.NotSupported("Changing a setting before a subquery's column that reads it", column.Position);
    }

    private static bool Changes(BindContext plan, Subquery step, string? setting) => step.ChangesSettings
        && (step.Arguments is [var call] && OrderedCalls.IsSetConfig(call)
            ? setting is null || NameIn(call)?.Equals(setting, AnyCase) != false
            : plan.CalledRoutines.Exists(routine => LeavesChanged(routine, setting)));

    // A routine that sets it twice usually puts the old value back.
    private static bool LeavesChanged(Routine routine, string? setting) => Changed().Matches(routine.Body)
        .Count(each => each.Groups["name"].Value.Replace(" ", "", StringComparison.Ordinal).Equals(setting, AnyCase)) == 1;

    /// <summary>Returns the settings that a value reads, with null for a computed name.</summary>
    private static string?[] FindSettings(BindContext plan, BoundExpression value, HashSet<int> seen)
    {
        StackGuard.Check();
        IEnumerable<string?> own = value switch
        {
            SlotValue { Definition: { Table.IsNullable: false } inner } slot when seen.Add(slot.Slot) && inner.CanBePulledUp() =>
                FindSettings(plan, inner.Value, seen),
            FunctionValue { Function: { Name: "current_setting", Schema: null } } => [NameIn(value)],
            FunctionValue { Function: { Schema: not null } inlined } =>
                (plan.Catalog.Defined.OverloadsOf(inlined.Name) ?? []).SelectMany(ReadBy),
            RoutineValue call => ReadBy(call.Routine),
            ContextValue { Name: "CurrentSchema" } or FunctionValue { Function.Name: "current_schema" or "current_schemas" } =>
                ["search_path"],
            ContextValue { Name: not ("SessionUser" or "CurrentCatalog"), Type.IsString: true } => ["role"],
            CastValue { IsImmutable: false } or FunctionValue { Function.Volatility: Volatility.Stable } => ReadByConversion(value),
            _ => [],
        };
        return [.. own.Union(value.Operands.SelectMany(operand => FindSettings(plan, operand, seen)))];
    }

    private static IEnumerable<string?> ReadBy(Routine routine) =>
        Read().Matches(routine.Body).Select(static each => each.Groups["name"].Value);

    private static IEnumerable<string?> ReadByConversion(BoundExpression value)
    {
        SqlType[] types = [value.Type, .. value.Operands.Select(static operand => operand.Type)];
        if (types.Length > 1 && types.Any(static type => type.Contains(SqlTypes.TimestampTz.Oid)))
            yield return "timezone";
        if (!types.Any(static type => type.IsString)
            || value is FunctionValue { Function.Name: not ("concat" or "concat_ws" or "format" or "||") })
            yield break;
        if (types.Any(static type => type.Contains(static part => part.Category == TypeCategory.DateTime)))
            yield return "datestyle";
        if (types.Any(static type => type.Contains(SqlTypes.Interval.Oid)))
            yield return "intervalstyle";
    }

    private static string? NameIn(BoundExpression call) =>
        call.Operands[0] is ConstantValue { Value.IsNull: false } name ? name.Value.Text : null;

    [GeneratedRegex(@"(?:current_setting\s*\(\s*'|'(?=\w+\.))(?<name>[\w.]+)'", RegexOptions.IgnoreCase | RegexOptions.CultureInvariant)]
    private static partial Regex Read();

    [GeneratedRegex(@"(?:set_config\s*\(\s*'|(?:^|[;']|begin|then|else|loop)\s*set\s+(?:local\s+)?)(?<name>time zone|[\w.]+)",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant)]
    private static partial Regex Changed();
}
