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
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Plans MERGE. The source is joined with the target, and each WHEN branch runs as an INSERT, UPDATE or DELETE of the rows that it selects.
/// </summary>
internal sealed class MergePlanner(PlanContext plan, Merge merge)
{
    private readonly ModifyPlanner _changes = new(plan);
    private readonly Dictionary<MergeBranch, ScopeTable> _inserted = new(ReferenceEqualityComparer.Instance);
    private TriggerSet? _onUpdate, _onDelete;

    /// <remarks><paramref name="outer"/> is the scope of the enclosing statement if this one is a CTE.</remarks>
    public QueryPlan Plan(Scope? outer = null)
    {
        Scope around = _changes.CreateScope(merge.With, outer);
        (Scope unmatched, Scope matched) = (new(around), new(around));
        bool keepsTarget = merge.Branches.Any(static branch => branch.LacksSource);
        if (plan.Names is not null && (keepsTarget || merge.Returning.Count > 0))
            throw SqlException.NotSupported("MERGE with RETURNING or NOT MATCHED BY SOURCE in a stored definition", merge.Position);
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
        if (target.Security is { } security && merge.Returning.Count > 0)
            NoteReads(security, target, matched, around);
        ScopeColumn? marker = keepsTarget ? new(plan.Layout, "", SqlTypes.Boolean, TypeModifier.None) { IsHidden = true } : null;
        if (marker is not null)
            source = new ExtendedItem(source, new ScopeTable("", [marker]), [new ConstantValue(SqlTypes.Boolean, SqlValue.From(true))]);
        TriggerSet?[] triggers = BindTriggers(target.Item.Table);

        List<MergeStep> steps = [];
        foreach (MergeBranch branch in merge.Branches)
        {
            if (merge.Branches.Take(steps.Count)
                .Any(other => other.IsMatched == branch.IsMatched && other.LacksSource == branch.LacksSource && other.Condition is null))
            {
                throw new SqlException(SqlState.SyntaxError, "unreachable WHEN clause specified after unconditional WHEN clause");
            }

            Scope scope = branch.LacksSource ? new Scope(around) { Tables = { target.Names } } : branch.IsMatched ? matched : unmatched;
            steps.Add(Bind(branch, target, scope));
        }

        Scope returning = new(around);
        returning.Tables.AddRange([.. unmatched.Tables, target.Names]);
        (List<OutputColumn> columns, int[] slots) = merge.Returning.Count > 0 ? BindReturning(target, steps, returning, marker) : ([], []);
        if (target.Names.Columns.Any(static column => column.IsNamed))
            target.Security?.Restrict(PolicyCommand.Select);
        JoinItem joined = (merge.Branches.Any(static branch => !branch.IsMatched), keepsTarget) switch
        {
            (false, false) => new JoinedItem([source, target.Item], on),
            (true, false) => new OuterJoinItem(source, target.Item, on),
            (false, true) => new OuterJoinItem(target.Item, source, on),
            (true, true) => new FullJoinItem(source, target.Item, on, plan.Subqueries.ConditionSubqueries.NeededBy(on)),
        };
        PlanNode rows = joined.Plan(plan, [], RowGoal.All).Node;
        RowRecheck recheck = new RecheckPlanner(plan, [target.Item]).Plan([], on, []);
        plan.NeedsLocks = true;
        MergeNode node = new(rows, RecheckPlanner.Describe(target.Item), recheck, steps)
        {
            KeepsOrder = Array.Exists(triggers, static set => set is { HasBeforeRow: true } or { HasAfterRow: true }),
            DrawsNumbers = plan.Sequences.Draws,
            SourceTables = keepsTarget ? source.Tables : null,
        };
        PlanNode change = TriggerPlanner.Around(node, triggers);
        change = slots.Length == 0 ? change : SubqueryBinder.Apply(new ReturningNode(change, new SlotCopies(), slots), returning);
        return new QueryPlan(change, columns, IsCorrelated: false);
    }

    /// <summary>Finds out whether any clause reads the target, so that the rows which are returned must be visible.</summary>
    private void NoteReads(RowSecurityPlanner security, ModifyTarget target, Scope matched, Scope around)
    {
        foreach (MergeBranch branch in merge.Branches.Where(static each => each.IsMatched))
        {
            Scope scope = branch.LacksSource ? new Scope(around) { Tables = { target.Names } } : matched;
            security.NoteReads(target, scope, branch.Condition, (branch.Action as MergeUpdate)?.Assignments ?? [], []);
        }

        Scope ofAction = new(around), returning = new(ofAction);
        returning.Tables.AddRange(matched.Tables);
        plan.MergeAction = (ofAction, new SlotValue(SqlTypes.Text, TypeModifier.None, plan.Layout.Allocate()));
        security.NoteReads(target, returning, where: null, [], merge.Returning);
        plan.MergeAction = null;
    }

    /// <summary>Binds RETURNING, and has each branch fill the slots that it reads. <paramref name="marker"/> marks a source row.</summary>
    private (List<OutputColumn> Columns, int[] Slots) BindReturning(
        ModifyTarget target, List<MergeStep> steps, Scope scope, ScopeColumn? marker)
    {
        SlotValue action = new(SqlTypes.Text, TypeModifier.None, plan.Layout.Allocate());
        (ScopeTable Table, ScopeColumn? NeverNull)[] optional = [.. scope.Tables.SkipLast(1)
            .Where(table => marker is not null && !table.IsNullable).Select(static table => (table, table.NeverNull))];
        Array.ForEach(optional, each => (each.Table.IsNullable, each.Table.NeverNull) = (true, marker));
        plan.MergeAction = (scope, action);
        (List<OutputColumn> columns, RowVersionNames versions) = _changes.BindReturning(target, merge.Returning, scope);
        plan.MergeAction = null;
        Array.ForEach(optional, static each => (each.Table.IsNullable, each.Table.NeverNull) = (false, each.NeverNull));

        (List<(int, BoundExpression)> old, List<(int, BoundExpression)> @new) = (versions.ReadOld(), versions.ReadNew());
        target.OldRow.All.AddRange(old);
        foreach ((MergeBranch branch, MergeStep step) in merge.Branches.Zip(steps))
        {
            string name = branch.Action switch { MergeInsert => "INSERT", MergeDelete => "DELETE", _ => "UPDATE" };
            step.Returned.All.Add((action.Slot, new ConstantValue(SqlTypes.Text, SqlValue.From(name))));
            IReadOnlyList<ScopeColumn> inserted = _inserted.GetValueOrDefault(branch)?.Columns ?? [];
            foreach ((ScopeColumn column, ScopeColumn given) in target.Names.Columns.Zip(inserted))
            {
                if (column.UsedSlot >= 0)
                    step.Returned.All.Add((column.Slot, given.Read(table: null, isStored: true)));
            }

            step.Returned.All.AddRange(branch.Action is MergeDelete ? old : @new);
        }

        return (columns, [action.Slot, .. versions.Slots]);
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
            MergeInsert insert => BindInsert(branch, insert, target, rows, scope),
            _ => null,
        };
        return new MergeStep(branch.IsMatched, rows, SubqueryBinder.Apply(choice, scope), change) { LacksSource = branch.LacksSource };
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
                OldRow = target.OldRow,
                Policies = target.Security?.CheckNew(PolicyCommand.Update),
                OldRowPolicies = target.Security?.CheckOld(PolicyCommand.Update, "target row"),
            });
    }

    private PlanNode BindInsert(MergeBranch branch, MergeInsert action, ModifyTarget target, PlanNode rows, Scope scope)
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

        // The branches are chosen one after the other, but numbers have to be drawn in the order of the rows.
        if (SequenceBatch.FindCalls(scope.Subqueries).Length > 0)
            rows = SubqueryBinder.Apply(rows, scope);
        InsertPlanner planner = new(plan)
        {
            CopiedRows = new QueryPlan(rows, given, IsCorrelated: false),
            IsOfMerge = true,
            AreRowsRead = merge.Returning.Count > 0,
            MustBeVisible = merge.Returning.Count > 0 && target.Security is { IsRead: true },
        };
        PlanNode node = planner.Plan(insert).Node;
        _inserted[branch] = planner.Inserted!;
        return node;
    }
}
