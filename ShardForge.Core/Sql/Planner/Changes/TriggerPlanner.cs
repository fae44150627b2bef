using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>Finds the triggers that a statement fires, and resolves the transition tables in a trigger function's statements.</summary>
internal sealed class TriggerPlanner(PlanContext plan)
{
    /// <summary>Binds the triggers of an operation, or returns null if there are none.</summary>
    /// <param name="table">The table, or the stand-in for a view.</param>
    /// <param name="operation">The operation.</param>
    /// <param name="isAssigned">For an update, whether it assigns the column with an ordinal.</param>
    public TriggerSet? Bind(Table table, TriggerType operation, Func<int, bool>? isAssigned = null)
    {
        if (plan.Catalog.FindRules(table.Id)?.Triggers.Where(each => each.Has(operation)).ToArray() is not [_, ..] all)
            return null;
        bool mayChangeAny = Array.Exists(all, static each => each.IsForEachRow && each.Has(TriggerType.Before));
        RelationEntry relation = plan.Catalog.Objects.GetRelation(table.Id);
        BoundTrigger[] triggers = [.. all.Where(each => each.Mode != TriggerMode.Disabled
                && (operation != TriggerType.Update || each.Columns.Count == 0 || each.Columns.Select(table.IndexOfColumn).Any(IsUpdated)))
            .Select(each => new BoundTrigger(plan.Catalog, relation, each, operation)
            {
                Condition = BindCondition(relation, each.When),
                IsUpdated = operation == TriggerType.Update ? IsUpdated : null,
            })];
        foreach (BoundTrigger trigger in triggers)
        {
            trigger.UsedColumns = trigger.IsBuiltIn ? BuiltInTriggers.ColumnsOf(trigger.Call)
                : trigger.Call.Function.IsProcedural ? RoutineCall.Language.ListFields(trigger.Call.Function) : null;
            trigger.IsSelfContained = trigger.IsBuiltIn || SelfContainedRoutines.Include(trigger.Call.Function, plan);
            trigger.IsSilent = trigger.IsBuiltIn || (trigger.IsSelfContained && !RevealingRoutines.Include(trigger.Call.Function, plan));
        }

        if (triggers.Length == 0)
            return null;

        // A trigger's effects outside the transaction, such as its notices, must not be repeated by an attempt without locks.
        plan.NeedsLocks = plan.FiresTriggers = true;
        plan.KeepsSnapshot |= Array.Exists(triggers, static each => !each.Definition.IsAfter || each.NeedsSnapshot);
        TriggerSet set = new(table.Id, operation, relation.Columns.Count, triggers);
        plan.Sequences.IsWatched |= set.IsRowByRow || (set.HasBeforeRow && relation.View is not null);

        // A data-modifying CTE passes its rows on one by one, which shows if it has triggers and a later part has row triggers.
        plan.FirstPartWithTriggers ??= plan.ModifyingCtes.Count;
        if (plan.FirstPartWithTriggers < plan.ModifyingCtes.Count && Array.Exists(triggers, static each => each.Definition.IsForEachRow))
            plan.CallsVolatileRoutine = true;
        return set;

        bool IsUpdated(int ordinal) => isAssigned!(ordinal) || (table.Columns[ordinal].Generated is { } text
            && (mayChangeAny || table.Columns.Where((_, i) => isAssigned(i)).Any(each => ExpressionColumns.Mentions(text, each.Name))));
    }

    public TriggerSet? BindUpdate(Table table, IReadOnlyList<BoundExpression?> values) =>
        Bind(table, TriggerType.Update, ordinal => values[ordinal] is not null);

    /// <summary>Adds the operator that fires the statement triggers, if there are any.</summary>
    public static PlanNode Around(PlanNode change, params TriggerSet?[] sets) =>
        sets.OfType<TriggerSet>().Where(static set => set.HasStatementTriggers).ToArray() is [_, ..] found
            ? new StatementTriggersNode(change, found) : change;

    private TriggerCondition? BindCondition(RelationEntry relation, RuleCondition? when)
    {
        if (when is null)
            return null;
        Scope scope = RuleBinder.CreateScope(plan, relation, alias: "");
        BoundExpression value = plan.BindStoredText(() => RuleBinder.Bind(plan, relation, when, scope));
        if (relation.Table is { } table)
            scope.Tables.ForEach(row => VirtualColumns.Bind(plan, table, row));
        return new TriggerCondition(value, scope.Subqueries, scope.Tables[0], scope.Tables[1]);
    }

    // ---- views

    /// <summary>Returns a table with the view's columns if INSTEAD OF triggers carry out the statement, and null otherwise.</summary>
    public Table? FindStandIn(View view, Privileges needed)
    {
        TriggerType operation = needed.HasFlag(Privileges.Insert) ? TriggerType.Insert
            : needed.HasFlag(Privileges.Update) ? TriggerType.Update : TriggerType.Delete;
        if (plan.Catalog.FindRules(view.Id)?.Triggers.Any(each => each.Has(TriggerType.InsteadOf) && each.Has(operation)) != true)
            return null;
        return CreateStandIn(view);
    }

    public Table CreateStandIn(View view) =>
        new() { Id = view.Id, Schema = view.Schema, Name = view.Name, Columns = ViewExpander.ColumnsOf(plan, view), Indexes = [] };

    // ---- transition tables

    /// <summary>Binds a name of a transition table, or returns null for any other name. Views and policies do not see them.</summary>
    public JoinItem? TryBindTransition(NamedTable source)
    {
        if (FindTransition(source.Name) is not { } trigger)
            return null;
        OutputColumn[] columns = [.. trigger.Call.RowType.Fields!.Select(
            field => new OutputColumn(field.Name, new SlotValue(field.Type, field.Modifier, plan.Layout.Allocate())))];
        TransitionScanNode scan = new(source.Name.Name, source.Name.Name == trigger.Definition.NewTable,
            Array.ConvertAll(columns, static column => ((SlotValue)column.Value).Slot));
        return new FromBinder(plan)
            .CreateDerived(new QueryPlan(scan, columns, IsCorrelated: false), source.Alias?.Name ?? source.Name.Name, source.Alias);
    }

    public void RefuseTransition(ObjectName target)
    {
        if (FindTransition(target) is not null)
            throw new SqlException(SqlState.FeatureNotSupported, $"relation \"{target}\" cannot be the target of a modifying statement");
    }

    private BoundTrigger? FindTransition(ObjectName name) =>
        plan is { Evaluation.Frame.Transitions: TransitionTables { Trigger: var trigger }, View: null, Names: null } && name.Schema is null
            && (name.Name == trigger.Definition.OldTable || name.Name == trigger.Definition.NewTable) ? trigger : null;
}
