using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Finds the changes that a relation accepts, for <c>pg_relation_is_updatable</c> and <c>information_schema</c>.</summary>
internal sealed class UpdatableRelations(EvaluationContext context, bool withTriggers = false)
{
    /// <summary>Returns whether a relation accepts both UPDATE and DELETE. <paramref name="column"/> is zero-based.</summary>
    public bool IsUpdatable(RelationEntry relation, int? column = null) =>
        Accepts(relation, TriggerType.Update, column) && Accepts(relation, TriggerType.Delete);

    public bool Accepts(RelationEntry relation, TriggerType operation, int? column = null)
    {
        if (relation.View is not { } view)
            return relation.Kind is 'r' or 'p';
        PlanContext plan = new(context.Server!.Catalog, context with { SkipsPrivilegeChecks = true }, new ParameterTable([], names: null));
        HashSet<long> seen = [];
        View? last = view;
        while (last is not null && !IsReplaced(last, operation))
        {
            if (!seen.Add(last.Id) || ModifyTarget.FindSimple(last) is not { From: [NamedTable source] })
                return false;
            last = plan.FindView(source.Name);
        }

        try
        {
            NamedTable name = new(0, new ObjectName(0, view.Schema, view.Name));
            ModifyTarget target = new(plan, name, Privileges.Update, last?.Id ?? 0, ignoresTriggers: true);
            return operation == TriggerType.Delete || seen.Count == 0
                || target.Names.Columns.Where((_, i) => i == (column ?? i)).Any(target.IsStored);
        }
        catch (SqlException)
        {
            return false;
        }
    }

    private bool IsReplaced(View view, TriggerType operation) => context.Server!.Catalog.FindRules(view.Id) is { } rules
        && (rules.Rewrites.Any(rule => rule.IsAlwaysInstead && rule.Event == operation)
            || (withTriggers && rules.Triggers.Any(trigger => trigger.Has(TriggerType.InsteadOf) && trigger.Has(operation))));
}
