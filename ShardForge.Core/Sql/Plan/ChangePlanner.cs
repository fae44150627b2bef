using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Plan;

/// <summary>Plans UPDATE and DELETE, and what INSERT shares with them.</summary>
internal sealed class ChangePlanner(PlanContext plan)
{
    public QueryPlan PlanUpdate(Update update, Scope? around = null)
    {
        Scope scope = CreateScope(update.With, around);
        TableItem target = BindTarget(update.Table, scope, Privileges.Update | ToRead(update.Where, update.Returning));
        List<BoundExpression> conditions = [];
        List<JoinItem> items = [target, .. new FromBinder(plan).Bind(update.From, scope, conditions)];
        PlanNode source = PlanSource(items, update.Where, conditions, scope);
        BoundExpression?[] values = BindAssignments(target.Table, update.Assignments, scope);
        source = SubqueryBinder.Apply(source, scope);
        RowRules rules = BindRules(target.Table, target.Names);
        PlanNode node = new UpdateNode(source, new RowUpdate(target.Table, values, rules, Condition: null), target.KeySlot,
            target.ValueSlot);
        return AddReturning(node, update.Returning, scope);
    }

    public QueryPlan PlanDelete(Delete delete, Scope? around = null)
    {
        Scope scope = CreateScope(delete.With, around);
        TableItem target = BindTarget(delete.Table, scope, Privileges.Delete | ToRead(delete.Where, delete.Returning));
        List<BoundExpression> conditions = [];
        List<JoinItem> items = [target, .. new FromBinder(plan).Bind(delete.Using, scope, conditions)];
        PlanNode source = PlanSource(items, delete.Where, conditions, scope);
        return AddReturning(new DeleteNode(source, target.Table, target.KeySlot, target.ValueSlot), delete.Returning, scope);
    }

    /// <summary><paramref name="around"/>: of the statement in whose WITH this one stands; null: it stands alone.</summary>
    public Scope CreateScope(WithClause? with, Scope? around)
    {
        Scope scope = new(around);
        if (with is not null)
            plan.Queries.BindCommonTables(with, scope);
        return scope;
    }

    /// <summary>Who may change rows may not see them for that.</summary>
    public static Privileges ToRead(Expression? where, IReadOnlyList<SelectItem> returning) =>
        where is null && returning.Count == 0 ? Privileges.None : Privileges.Select;

    private TableItem BindTarget(NamedTable table, Scope scope, Privileges needed)
    {
        TableItem target = new FromBinder(plan).BindTarget(table, needed);
        target.KeepEntries(plan.Layout);
        plan.Targets.Add(target.Table.Id);
        scope.Tables.Add(target.Names);
        return target;
    }

    private PlanNode PlanSource(List<JoinItem> items, Expression? where, List<BoundExpression> conditions, Scope scope)
    {
        if (where is not null)
            conditions.AddRange(Conjunction.Split(plan.Expressions.BindCondition(where, scope, "WHERE")));
        Subquery[] inner = [.. scope.Subqueries];
        scope.Subqueries.Clear();
        return SelectPlanner.PlanRows(items, conditions, inner, []).Node;
    }

    /// <summary>Without RETURNING there are no columns, and the rows are only counted.</summary>
    public QueryPlan AddReturning(PlanNode node, IReadOnlyList<SelectItem> returning, Scope scope)
    {
        if (returning.Count == 0)
            return new QueryPlan(node, [], IsCorrelated: false);
        List<OutputColumn> columns = new SelectPlanner(plan).BindItems(returning, scope);
        return new QueryPlan(SubqueryBinder.Apply(node, scope), columns, IsCorrelated: false);
    }

    // ---- columns that are given values

    public BoundExpression?[] BindAssignments(Table table, IReadOnlyList<Assignment> assignments, Scope scope)
    {
        BoundExpression?[] values = new BoundExpression?[table.Columns.Count];
        foreach (Assignment assignment in assignments)
        {
            BoundExpression[]? found = assignment is { IsRow: true, Value: ScalarQuery query }
                ? plan.Subqueries.BindRow(query.Query, scope) : null;
            Expression[] given = assignment switch
            {
                _ when found is not null => [.. found.Select(_ => assignment.Value)],
                { IsRow: false } => [assignment.Value],
                { Value: RowConstructor row } => [.. row.Fields],
                { Targets.Count: 1 } => [assignment.Value],
                _ => throw new SqlException(SqlState.FeatureNotSupported,
                    "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression", assignment.Position),
            };
            if (given.Length != assignment.Targets.Count)
                throw new SqlException(SqlState.SyntaxError, "number of columns does not match number of values", assignment.Position);
            for (int i = 0; i < given.Length; i++)
            {
                int ordinal = FindTarget(table, assignment.Targets[i]);
                Authorization.CheckColumn(plan, table.Id, table.Columns[ordinal].Id, Privileges.Update);
                if (values[ordinal] is not null)
                {
                    throw new SqlException(
                        SqlState.SyntaxError, $"multiple assignments to same column \"{table.Columns[ordinal].Name}\"",
                            assignment.Targets[i].Position);
                }

                bool isComputed = table.Columns[ordinal] is { Identity: IdentityKind.Always } or { Generated: not null };
                if (isComputed && given[i] is not DefaultValue)
                {
                    throw AlwaysGenerated(table.Columns[ordinal],
                        $"column \"{table.Columns[ordinal].Name}\" can only be updated to DEFAULT");
                }

                values[ordinal] = given[i] is DefaultValue
                    ? BindDefault(table.Columns[ordinal])
                        ?? throw SqlException.NotSupported("DEFAULT of a sequence in UPDATE", given[i].Position)
                    : BindStored(table.Columns[ordinal], found?[i] ?? plan.Expressions.Bind(given[i], scope), given[i].Position);
            }
        }

        return values;
    }

    public static SqlException AlwaysGenerated(Column column, string message) => new(RuntimeState.GeneratedAlways, message)
    {
        Detail = column.Generated is not null ? $"Column \"{column.Name}\" is a generated column."
            : $"Column \"{column.Name}\" is an identity column defined as GENERATED ALWAYS.",
    };

    public static int FindTarget(Table table, AssignmentTarget target)
    {
        if (target.Path is not ColumnReference)
            throw SqlException.NotSupported("An assignment to a part of a column", target.Position);
        int ordinal = table.FindColumn(target.Column);
        return ordinal >= 0
            ? ordinal
            : throw new SqlException(SqlState.UndefinedColumn, $"column \"{target.Column}\" of relation \"{table.Name}\" does not exist",
                target.Position);
    }

    /// <summary>A value in the type of the column that it is stored in.</summary>
    public BoundExpression BindStored(Column column, BoundExpression value, int position) =>
        plan.Types.Convert(value, column.DeclaredType, column.Modifier, CastContext.Assignment, position)
            ?? throw new SqlException(
                SqlState.DatatypeMismatch, $"column \"{column.Name}\" is of type {column.Type} but expression is of type {value.Type}",
                    position)
            {
                Hint = "You will need to rewrite or cast the expression.",
            };

    /// <returns>Null: a sequence gives it.</returns>
    public BoundExpression? BindDefault(Column column)
    {
        if (column.SequenceId is not null || column.IsHidden)
            return null;
        if (column.Generated is not null)
            return new ConstantValue(column.Type, SqlValue.Null);
        Expression value = (column.Default ?? column.DeclaredType.Definition?.Default) is { } text
            ? SqlParser.ParseExpression(text) : new NullLiteral(0);
        return plan.BindStoredText(() => BindStored(column, plan.Expressions.Bind(value, new Scope(outer: null)), position: 0));
    }

    public RowRules BindRules(Table table, ScopeTable names)
    {
        Scope scope = new(outer: null);
        scope.Tables.Add(names);
        return new RowRules(table, names,
            [.. table.Checks.Select(check =>
                (check, plan.Expressions.BindCondition(SqlParser.ParseExpression(check.Condition), scope, "CHECK")))],
            [.. table.Columns.Select((column, i) => (Column: column, Ordinal: i)).Where(static each => each.Column.Generated is not null)
                .Select(each => (each.Ordinal, BindStored(each.Column,
                    plan.Expressions.Bind(SqlParser.ParseExpression(each.Column.Generated!), scope), position: 0)))]);
    }
}
