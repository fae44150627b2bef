using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>Binds ON CONFLICT. <paramref name="scope"/> contains the columns of the INSERT's target.</summary>
internal sealed class ConflictBinder(PlanContext plan, ConflictClause clause, ModifyTarget target, Scope scope)
{
    public const string NoArbiterMessage = "there is no unique or exclusion constraint matching the ON CONFLICT specification";

    public ConflictAction Bind(RowConstraints rules, AsyncChecks? checks)
    {
        Table table = target.Item.Table;
        List<TableIndex>? indexes = FindIndexes();
        if ((indexes ?? table.Indexes).FirstOrDefault(static index => index.Timing != ConstraintTiming.Immediate) is { } deferrable)
        {
            throw new SqlException(SqlState.NotInRequiredState,
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters")
            {
                SchemaName = table.Schema,
                TableName = table.Name,
                ConstraintName = deferrable.Name,
            };
        }

        if ((indexes ?? table.Indexes).Any(static each => (each.IsUnique || each.IsExclusion) && each.Marks.HasFlag(IndexMarks.NotReady)))
            throw SqlException.NotSupported("ON CONFLICT with an index whose indisready is false", clause.Position);
        if (clause.Assignments is not null && indexes?.Exists(static index => index.IsExclusion) == true)
            throw new SqlException(SqlState.WrongObjectType, "ON CONFLICT DO UPDATE not supported with exclusion constraints");
        if (clause.Assignments is null)
            return new ConflictAction(indexes, Excluded: null, Update: null);
        if (indexes is null)
        {
            throw new SqlException(SqlState.SyntaxError, "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                clause.Position)
            {
                Hint = "For example, ON CONFLICT (column_name).",
            };
        }

        ScopeTable excluded = new("excluded",
            [.. table.Columns.Select((column, i) => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier)
            {
                IsHidden = column.IsHidden,
                PermissionError = target.Item.Names.Columns[i].PermissionError,
            })])
        {
            RelationOid = target.Item.Names.RelationOid,
        };
        VirtualColumns.Bind(plan, table, excluded);
        Scope both = new(scope.Outer);
        both.Tables.AddRange([target.Names, target.Rename(excluded)]);
        BoundExpression?[] assigned = new ModifyPlanner(plan).BindAssignments(target, clause.Assignments, both);
        PlanNode? steps = TakeSteps(both);
        BoundExpression? where = BindUpdateCondition(both);
        target.RequireStoredColumns(both.Tables[1]);
        return new ConflictAction(indexes, excluded, new RowUpdate(table, assigned, rules, checks, where)
        {
            ConditionSteps = TakeSteps(both),
            Steps = steps,
            OldRow = target.OldRow,
            Triggers = new TriggerPlanner(plan).BindUpdate(table, assigned),
            Policies = target.Security?.CheckNew(PolicyCommand.Update),
            OldRowPolicies = target.Security?.CheckOld(PolicyCommand.Update, "new row"),
        });
    }

    private PlanNode? TakeSteps(Scope both)
    {
        plan.HideWritesFrom(both);
        return both.Subqueries.Count == 0 ? null : SubqueryBinder.Apply(new SingleRowNode(), both);
    }

    private BoundExpression? BindUpdateCondition(Scope both)
    {
        BoundExpression? where = clause.UpdateWhere is null ? null
            : plan.Expressions.BindCondition(clause.UpdateWhere, both, "WHERE", isSplit: false);
        if (target.BindConditions(both, isOfScan: false) is not [_, ..] conditions)
            return where;
        VisibleRowValue visible = new(new LogicValue(isAnd: true, conditions), target.ViewName!);
        return where is null ? visible : new LogicValue(isAnd: true, [visible, where]);
    }

    /// <summary>Infers the arbiter indexes from the conflict target. Returns null if the clause has no conflict target.</summary>
    private List<TableIndex>? FindIndexes()
    {
        Table table = target.Item.Table;
        if (clause.Constraint is { } name)
        {
            TableIndex named = table.Indexes.FirstOrDefault(index => index.IsConstraint && index.Name == name)
                ?? throw new SqlException(SqlState.UndefinedObject, $"constraint \"{name}\" for table \"{table.Name}\" does not exist",
                    clause.Position);
            plan.Names?.Keys.Add(new UsedKey(table.Id, named.Id, clause.Position));

            // A conflict tells that a key exists, so it needs SELECT on the key's columns, as when they are listed.
            for (int i = 0; i < table.Columns.Count; i++)
            {
                if (named.Columns.Any(key => key.ColumnId == table.Columns[i].Id))
                    target.RequireReadable(i);
            }

            return [named];
        }

        if (clause.Keys.Count == 0)
            return null;
        List<UsedColumn> used = plan.Names?.Columns ?? [];
        int first = used.Count;
        BoundExpression[] keys = [.. clause.Keys.Select(item => plan.Expressions.BindValue(item.Value, scope))];
        BoundExpression[] known = clause.Where is null ? [] : [plan.Expressions.BindCondition(clause.Where, scope, "WHERE")];
        for (int i = first; i < used.Count; i++)
            used[i] = used[i] with { IsTarget = true };
        List<TableIndex> found = [.. table.Indexes.Where(index => (index.IsUnique || index.IsDeferrable)
            && new IndexMatch(target.Item, index) is var match && match.HasColumns(keys) && match.HoldsAllRowsOf(known))];

        // A dump creates a routine before the constraints that its body needs.
        return found.Count > 0 || plan.OnlyBinds ? found : throw NoArbiter(clause);
    }

    public static SqlException NoArbiter(ConflictClause clause) => new(SqlState.InvalidColumnReference, NoArbiterMessage, clause.Position);
}
