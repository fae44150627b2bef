using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Formats a trigger as SQL, for <c>pg_get_triggerdef</c>.</summary>
internal static class TriggerText
{
    public static string Of(Trigger trigger, RelationEntry relation, bool isPretty, EvaluationContext context)
    {
        string columns = string.Join(", ", trigger.Columns.Select(id => Identifiers.Quote(relation.FindColumn(id)!.Name)));
        string events = string.Join(" OR ", trigger.Operations.Select(
            each => Trigger.WordOf(each) + (each == TriggerType.Update && columns.Length > 0 ? $" OF {columns}" : "")));
        string?[] parts =
        [
            trigger.Constraint == 0 ? "CREATE TRIGGER" : "CREATE CONSTRAINT TRIGGER", Identifiers.Quote(trigger.Name), trigger.TimeWords,
            events, "ON", isPretty ? NameOf(relation.Oid, context) : DefinitionText.NameOf(relation),
            trigger.Referenced == 0 ? null : $"FROM {NameOf(Oids.Of(trigger.Referenced), context)}",
            trigger.Constraint == 0 ? null : trigger.Timing == ConstraintTiming.Immediate ? "NOT DEFERRABLE INITIALLY IMMEDIATE"
                : trigger.Timing == ConstraintTiming.Deferred ? "DEFERRABLE INITIALLY DEFERRED" : "DEFERRABLE INITIALLY IMMEDIATE",
            (trigger.OldTable ?? trigger.NewTable) is null ? null : "REFERENCING",
            trigger.OldTable is null ? null : $"OLD TABLE AS {Identifiers.Quote(trigger.OldTable)}",
            trigger.NewTable is null ? null : $"NEW TABLE AS {Identifiers.Quote(trigger.NewTable)}",
            trigger.IsForEachRow ? "FOR EACH ROW" : "FOR EACH STATEMENT",
            OfCondition(trigger, relation, isPretty, context) is { } condition ? $"WHEN ({condition})" : null, OfCall(trigger, context),
        ];
        return string.Join(' ', parts.OfType<string>());
    }

    public static string OfCall(Trigger trigger, EvaluationContext context)
    {
        string function = context.Server!.Catalog.Defined.Routines.TryGetValue(trigger.Function, out Routine? routine)
            ? SearchPaths.Qualify(routine.Schema, routine.Name, context)
            : Identifiers.Quote(BuiltInFunction.Find(trigger.Function)!.Name);
        IEnumerable<string> arguments = trigger.Arguments.Select(static each => $"'{each.Replace("'", "''", StringComparison.Ordinal)}'");
        return $"EXECUTE FUNCTION {function}({string.Join(", ", arguments)})";
    }

    public static string? OfCondition(Trigger trigger, RelationEntry relation, bool isPretty, EvaluationContext context)
    {
        if (trigger.When is not { } when)
            return null;
        EvaluationContext neutral = EvaluationContext.Default with { Host = context.As(Role.Administrator).Host };
        PlanContext plan = new(context.Server!.Catalog, neutral, new ParameterTable([], names: null)) { Written = new() };
        Scope scope = RuleBinder.CreateScope(plan, relation, alias: "");
        BoundExpression value = RuleBinder.Bind(plan, relation, when, scope);
        return new ExpressionPrinter(plan.Written, scope.Tables[0], isPretty, context) { Steps = scope.Subqueries, NameOfRowPart = Name }
            .Print(value, when.Text);

        string? Name(BoundExpression part) => part switch
        {
            SlotValue slot when OwnerOf(slot) is { } row => $"{row.Name}.{Identifiers.Quote(row.Columns[row.FindSlot(slot.Slot)].Name)}",
            RowValue { Written: null, Operands: [SlotValue first, ..] } when part.Type.Oid == CatalogTypes.RowOidOf(relation) =>
                $"{OwnerOf(first)?.Name}.*",
            _ => null,
        };

        ScopeTable? OwnerOf(SlotValue slot) => scope.Tables.Find(row => row.FindSlot(slot.Slot) >= 0);
    }

    private static string NameOf(uint relation, EvaluationContext context) =>
        SqlTypes.RegClass.Format.Format(SqlValue.From((long)relation), context);
}
