using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>Plans INSERT, with ON CONFLICT and RETURNING.</summary>
internal sealed class InsertPlanner(PlanContext plan)
{
    private readonly ChangePlanner _changes = new(plan);

    /// <summary>The rows of COPY, in place of a source in the statement.</summary>
    public QueryPlan? CopiedRows { get; init; }

    public QueryPlan Plan(Insert insert, Scope? outer = null)
    {
        Scope around = _changes.CreateScope(insert.With, outer);
        Joins.TableItem target = new FromBinder(plan).BindTarget(insert.Table,
            Privileges.Insert | ChangePlanner.ToRead(where: null, insert.Returning) | OfConflict(insert.OnConflict));
        Table table = target.Table;
        plan.Targets.Add(table.Id);
        int[] ordinals = BindColumns(table, insert);
        BoundExpression?[] values = new BoundExpression?[table.Columns.Count];
        bool[] isGiven = new bool[values.Length];
        PlanNode source = insert.Source is { Body: ValuesBody body, OrderBy: [], Limit: null, Offset: null, With: null }
            ? BindValues(table, ordinals, body, insert, around, values, isGiven)
            : BindQuery(table, ordinals, insert, around, values, isGiven);
        for (int i = 0; i < values.Length; i++)
        {
            if (!isGiven[i])
                values[i] = _changes.BindDefault(table.Columns[i]);
        }

        RowRules rules = _changes.BindRules(table, target.Names);
        Scope scope = new(around);
        scope.Tables.Add(target.Names);
        PlanNode node = new InsertNode
        {
            Source = source,
            Table = table,
            Values = values,
            Sequences = [.. table.Columns.Select(column => column.SequenceId is { } id ? plan.Catalog.GetSequence(id) : null)],
            Rules = rules,
            OnConflict = insert.OnConflict is null ? null : BindConflict(insert.OnConflict, target, scope, rules),
        };
        return _changes.AddReturning(node, insert.Returning, scope);
    }

    private static Privileges OfConflict(ConflictClause? conflict) => conflict switch
    {
        null => Privileges.None,
        { Assignments: null } => conflict.Keys.Count > 0 ? Privileges.Select : Privileges.None,
        _ => Privileges.Select | Privileges.Update,
    };

    private static int[] BindColumns(Table table, Insert insert)
    {
        if (insert.Columns.Count == 0)
            return [.. Enumerable.Range(0, table.Columns.Count).Where(ordinal => !table.Columns[ordinal].IsHidden)];
        List<int> ordinals = [];
        foreach (AssignmentTarget target in insert.Columns)
        {
            int ordinal = ChangePlanner.FindTarget(table, target);
            if (ordinals.Contains(ordinal))
                throw new SqlException(SqlState.DuplicateColumn, $"column \"{target.Column}\" specified more than once", target.Position);
            ordinals.Add(ordinal);
        }

        return [.. ordinals];
    }

    private static void CheckCount(int count, int[] ordinals, Insert insert, int position)
    {
        if (count > ordinals.Length)
            throw new SqlException(SqlState.SyntaxError, "INSERT has more expressions than target columns", position);
        if (count < ordinals.Length && insert.Columns.Count > 0)
            throw new SqlException(SqlState.SyntaxError, "INSERT has more target columns than expressions", insert.Columns[count].Position);
    }

    // ---- VALUES: literals get the types of their columns, and DEFAULT is allowed

    private PlanNode BindValues(
        Table table, int[] ordinals, ValuesBody body, Insert insert, Scope around, BoundExpression?[] values, bool[] isGiven)
    {
        Scope scope = new(around);
        int count = body.Rows[0].Count;
        CheckCount(count, ordinals, insert, body.Rows[0][Math.Min(count - 1, ordinals.Length)].Position);
        int[] slots = new int[count];
        for (int i = 0; i < count; i++)
        {
            Column column = table.Columns[ordinals[i]];
            bool isDefault = body.Rows.All(row => row.Count > i && row[i] is DefaultValue);
            slots[i] = plan.Layout.Allocate();
            if (isDefault)
                continue;
            CheckIdentity(column, insert);
            isGiven[ordinals[i]] = true;
            values[ordinals[i]] = new SlotValue(column.Type, column.Modifier, slots[i]);
        }

        PlanNode[] nodes = new PlanNode[body.Rows.Count];
        BoundExpression[][] rows = new BoundExpression[nodes.Length][];
        bool hasInner = false;
        for (int r = 0; r < nodes.Length; r++)
        {
            if (body.Rows[r].Count != count)
                throw new SqlException(SqlState.SyntaxError, "VALUES lists must all be the same length", body.Rows[r][0].Position);
            rows[r] = [.. body.Rows[r].Select((value, i) => BindValue(table.Columns[ordinals[i]], value, isGiven[ordinals[i]], scope))];
            hasInner |= scope.Subqueries.Count > 0;
            nodes[r] = new ProjectNode(SubqueryBinder.Apply(new SingleRowNode(), scope), rows[r], slots);
        }

        return hasInner ? new AppendNode(nodes) : new ValuesNode(rows, slots);
    }

    private BoundExpression BindValue(Column column, Expression value, bool isGiven, Scope scope)
    {
        if (value is not DefaultValue)
            return _changes.BindStored(column, plan.Expressions.Bind(value, scope), value.Position);
        if (!isGiven)
            return new ConstantValue(column.Type, SqlValue.Null);
        return _changes.BindDefault(column)
            ?? throw SqlException.NotSupported("DEFAULT of a sequence in some rows of VALUES and not in others", value.Position);
    }

    private static void CheckIdentity(Column column, Insert insert)
    {
        if (column.Generated is not null)
        {
            throw ChangePlanner.AlwaysGenerated(column, $"cannot insert a non-DEFAULT value into column \"{column.Name}\"");
        }

        if (column.Identity != IdentityKind.Always || insert.OverridesSystemValue == true)
            return;
        SqlException error = ChangePlanner.AlwaysGenerated(column, $"cannot insert a non-DEFAULT value into column \"{column.Name}\"");
        throw new SqlException(error.SqlState, error.Message) { Detail = error.Detail, Hint = "Use OVERRIDING SYSTEM VALUE to override." };
    }

    // ---- any other query

    private PlanNode BindQuery(Table table, int[] ordinals, Insert insert, Scope around, BoundExpression?[] values, bool[] isGiven)
    {
        if (insert.Source is null && CopiedRows is null)
            return new SingleRowNode();
        QueryPlan query = CopiedRows ?? plan.Queries.Plan(insert.Source!, around, keepsLiterals: true);
        int position = insert.Source?.Position ?? 0;
        CheckCount(query.Columns.Count, ordinals, insert, position);
        for (int i = 0; i < query.Columns.Count; i++)
        {
            CheckIdentity(table.Columns[ordinals[i]], insert);
            isGiven[ordinals[i]] = true;
            values[ordinals[i]] = _changes.BindStored(table.Columns[ordinals[i]], query.Columns[i].Value, position);
        }

        return query.Node;
    }

    // ---- ON CONFLICT

    private ConflictAction BindConflict(ConflictClause clause, Joins.TableItem target, Scope scope, RowRules rules)
    {
        Table table = target.Table;
        List<TableIndex>? indexes = FindIndexes(clause, target, scope);
        if ((indexes ?? table.Indexes).FirstOrDefault(static index => index.IsDeferrable) is { } deferrable)
        {
            throw new SqlException(RuntimeState.NotInRequiredState,
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters")
            {
                SchemaName = table.Schema,
                TableName = table.Name,
                ConstraintName = deferrable.Name,
            };
        }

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
            [.. table.Columns.Select(column =>
                new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = column.IsHidden })]);
        Scope both = new(scope.Outer);
        both.Tables.AddRange([target.Names, excluded]);
        BoundExpression?[] assigned = _changes.BindAssignments(table, clause.Assignments, both);
        BoundExpression? where = clause.UpdateWhere is null ? null : plan.Expressions.BindCondition(clause.UpdateWhere, both, "WHERE");
        if (both.Subqueries.Count > 0)
            throw SqlException.NotSupported("An inner query in ON CONFLICT", clause.Position);
        return new ConflictAction(indexes, excluded, new RowUpdate(table, assigned, rules, where));
    }

    /// <returns>Null: the clause names none.</returns>
    private List<TableIndex>? FindIndexes(ConflictClause clause, Joins.TableItem target, Scope scope)
    {
        Table table = target.Table;
        if (clause.Constraint is { } name)
        {
            return [table.Indexes.FirstOrDefault(index => index.IsConstraint && index.Name == name)
                ?? throw new SqlException(SqlState.UndefinedObject, $"constraint \"{name}\" for table \"{table.Name}\" does not exist",
                    clause.Position)];
        }

        if (clause.Keys.Count == 0)
            return null;
        BoundExpression[] keys = [.. clause.Keys.Select(item => plan.Expressions.BindValue(item.Value, scope))];
        BoundExpression[] known = clause.Where is null ? [] : [plan.Expressions.BindCondition(clause.Where, scope, "WHERE")];
        List<TableIndex> found = [.. table.Indexes.Where(index => (index.IsUnique || index.IsDeferrable)
            && new Joins.IndexMatch(target, index) is var match && match.HasColumns(keys) && match.HoldsAllRowsOf(known))];
        return found.Count > 0
            ? found
            : throw new SqlException(
                RuntimeState.InvalidColumnReference, "there is no unique or exclusion constraint matching the ON CONFLICT specification",
                    clause.Position);
    }
}
