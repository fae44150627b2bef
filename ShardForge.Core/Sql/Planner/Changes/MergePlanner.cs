using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Plans MERGE. The source is joined with the target, and each WHEN branch runs as an INSERT, UPDATE or DELETE of the rows that it selects.
/// </summary>
internal sealed class MergePlanner(PlanContext plan, Merge merge)
{
    private readonly ModifyPlanner _changes = new(plan);
    private TriggerSet? _onUpdate, _onDelete;

    public QueryPlan Plan()
    {
        Scope around = _changes.CreateScope(merge.With, around: null);
        (Scope unmatched, Scope matched) = (new(around), new(around));
        if (!merge.Target.IsOnly && plan.FindTable(merge.Target.Name) is { } parent && plan.Catalog.HeirsOf(parent).Any())
            throw SqlException.NotSupported("MERGE into a table with children, unless it has ONLY,", merge.Position);
        if (plan.FindTable(merge.Target.Name) is { } ruled && plan.Catalog.FindRules(ruled.Id)?.Rewrites.Count > 0)
        {
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot execute MERGE on relation \"{ruled.Name}\"")
            {
                Detail = "MERGE is not supported for relations with rules.",
            };
        }

        ModifyTarget target = _changes.BindTarget(merge.Target, matched, merge.Branches.Aggregate(Privileges.None,
            static (needed, branch) => needed | branch.Action switch
            {
                MergeUpdate => Privileges.Update,
                MergeDelete => Privileges.Delete,
                MergeNothing => Privileges.Select,
                _ => Privileges.Insert,
            }));
        if (target.IsView)
            throw SqlException.NotSupported("MERGE into a view", merge.Position);
        List<BoundExpression> conditions = [];
        JoinItem source = JoinedItem.Of(new FromBinder(plan).Bind([merge.Source], unmatched, conditions), conditions);
        if (unmatched.FindTable([target.Names.Name]) is not null)
            throw new SqlException(SqlState.DuplicateAlias, $"name \"{target.Names.Name}\" specified more than once", merge.Position);
        matched.Tables.AddRange(unmatched.Tables);
        List<BoundExpression> on = Conjunction.Split(plan.Expressions.BindCondition(merge.On, matched, "JOIN/ON"));
        plan.Subqueries.ConditionSubqueries.MoveFrom(matched);

        target.Security?.NoteReads(target, matched, where: null, [], []);
        TriggerSet?[] triggers = BindTriggers(target.Item.Table);

        List<MergeStep> steps = [];
        foreach (MergeBranch branch in merge.Branches)
        {
            if (merge.Branches.Take(steps.Count).Any(other => other.IsMatched == branch.IsMatched && other.Condition is null))
                throw new SqlException(SqlState.SyntaxError, "unreachable WHEN clause specified after unconditional WHEN clause");
            steps.Add(Bind(branch, target, branch.IsMatched ? matched : unmatched));
        }

        if (target.Names.Columns.Any(static column => column.IsNamed))
            target.Security?.Restrict(PolicyCommand.Select);
        JoinItem joined = merge.Branches.All(static branch => branch.IsMatched)
            ? new JoinedItem([source, target.Item], on) : new OuterJoinItem(source, target.Item, on);
        PlanNode rows = joined.Plan(plan, [], RowGoal.All).Node;
        RowRecheck recheck = new RecheckPlanner(plan, [target.Item]).Plan([], on, []);
        plan.NeedsLocks = true;
        MergeNode node = new(rows, RecheckPlanner.Describe(target.Item), recheck, steps)
        {
            KeepsOrder = Array.Exists(triggers, static set => set is { HasBeforeRow: true } or { HasAfterRow: true }),
        };
        return new QueryPlan(TriggerPlanner.Around(node, triggers), [], IsCorrelated: false);
    }

    /// <summary>Binds the triggers of the operations that any branch names. UPDATE OF counts the columns of all branches.</summary>
    private TriggerSet?[] BindTriggers(Table table)
    {
        TriggerPlanner triggers = new(plan);
        string[] assigned = [.. merge.Branches.Select(static branch => branch.Action).OfType<MergeUpdate>()
            .SelectMany(static update => update.Assignments).SelectMany(static each => each.Targets).Select(static each => each.Column)];
        _onUpdate = assigned.Length == 0 ? null
            : triggers.Bind(table, TriggerType.Update, ordinal => assigned.Contains(table.Columns[ordinal].Name, StringComparer.Ordinal));
        _onDelete = merge.Branches.Any(static branch => branch.Action is MergeDelete) ? triggers.Bind(table, TriggerType.Delete) : null;
        bool inserts = merge.Branches.Any(static branch => branch.Action is MergeInsert);
        return [inserts ? triggers.Bind(table, TriggerType.Insert) : null, _onUpdate, _onDelete];
    }

    private MergeStep Bind(MergeBranch branch, ModifyTarget target, Scope scope)
    {
        (WorkTableScanNode rows, TableItem item) = (new("branch"), target.Item);
        BoundExpression[] condition = branch.Condition is null ? [] : [plan.Expressions.BindCondition(branch.Condition, scope, "WHEN")];
        PlanNode choice = new FilterNode(SubqueryBinder.Apply(rows, scope), condition);
        PlanNode? change = branch.Action switch
        {
            MergeDelete => new PartitionChangePlanner(plan, item).Delete(new TargetRows(rows, RecheckPlanner.Describe(item), recheck: null),
                _onDelete, target.Security?.CheckOld(PolicyCommand.Delete, "target row")),
            MergeUpdate update => BindUpdate(update, target, rows, scope),
            MergeInsert insert => BindInsert(insert, target, rows, scope),
            _ => null,
        };
        return new MergeStep(branch.IsMatched, rows, SubqueryBinder.Apply(choice, scope), change);
    }

    private PlanNode BindUpdate(MergeUpdate update, ModifyTarget target, PlanNode rows, Scope scope)
    {
        TableItem item = target.Item;
        BoundExpression?[] values = _changes.BindAssignments(target, update.Assignments, scope);
        (RowConstraints rules, AsyncChecks? checks) = _changes.BindRules(item.Table, item.Names);
        return new PartitionChangePlanner(plan, item).Update(
            new TargetRows(rows, RecheckPlanner.Describe(item), recheck: null),
            new RowUpdate(item.Table, values, rules, checks, Condition: null)
            {
                Triggers = _onUpdate,
                Policies = target.Security?.CheckNew(PolicyCommand.Update),
                OldRowPolicies = target.Security?.CheckOld(PolicyCommand.Update, "target row"),
            });
    }

    private PlanNode BindInsert(MergeInsert action, ModifyTarget target, PlanNode rows, Scope scope)
    {
        IReadOnlyList<Expression> values = action.Values ?? [];
        IReadOnlyList<AssignmentTarget> columns = action.Columns.Count > 0 ? action.Columns
            : [.. target.Names.Columns.Where(static column => column.IsVisible).Take(values.Count).Select(column =>
                new AssignmentTarget(action.Position, column.Name, new ColumnReference(action.Position, [column.Name])))];
        if (columns.Count != values.Count)
        {
            throw new SqlException(SqlState.SyntaxError, columns.Count < values.Count
                ? "INSERT has more expressions than target columns" : "INSERT has more target columns than expressions", action.Position);
        }

        Insert insert = new(action.Position, merge.Target, [.. columns.Where((_, i) => values[i] is not DefaultValue)], Source: null)
        {
            OverridesSystemValue = action.OverridesSystemValue,
        };
        OutputColumn[] given = [.. values.Where(static value => value is not DefaultValue)
            .Select(value => new OutputColumn("value", plan.Expressions.Bind(value, scope)))];
        return new InsertPlanner(plan) { CopiedRows = new QueryPlan(rows, given, IsCorrelated: false), IsOfMerge = true }
            .Plan(insert).Node;
    }
}
