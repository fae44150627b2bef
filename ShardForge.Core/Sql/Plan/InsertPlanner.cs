using System.Globalization;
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
        Privileges needed = insert.OnConflict?.Assignments is null ? Privileges.Insert : Privileges.Insert | Privileges.Update;
        ChangeTarget target = new(plan, insert.Table, needed);
        Table table = target.Item.Table;
        plan.Targets.Add(table.Id);
        int[] ordinals = BindColumns(target, insert);
        BoundExpression?[] values = new BoundExpression?[table.Columns.Count];
        bool[] isGiven = new bool[values.Length];
        PlanNode source = insert.Source is { Body: ValuesBody body, OrderBy: [], Limit: null, Offset: null, With: null }
            && !RowBinder.HasStar(body.Rows[0])
            ? BindValues(table, ordinals, body, insert, around, values, isGiven)
            : BindQuery(table, ordinals, insert, around, values, isGiven);
        Scope defaults = new(outer: null);
        for (int i = 0; i < values.Length; i++)
        {
            if (!isGiven[i] || (insert.OverridesSystemValue == false && table.Columns[i].Identity != IdentityKind.None))
                values[i] = _changes.BindDefault(table.Columns[i], defaults);
        }

        (RowRules rules, StepChecks? checks) = _changes.BindRules(table, target.Item.Names);
        Scope scope = new(around);
        scope.Tables.Add(target.Names);
        PlanNode node = new InsertNode
        {
            Source = SubqueryBinder.Apply(source, defaults),
            Table = table,
            SourceOnlyReads = plan.Targets.Count == 1 && !plan.CallsVolatileRoutine,
            IsOfCopy = CopiedRows is not null,
            Values = values,
            Sequences = [.. table.Columns.Select(column => column.SequenceId is { } id ? plan.Catalog.GetSequence(id) : null)],
            Rules = rules,
            Checks = checks,
            OnConflict = insert.OnConflict is null ? null : BindConflict(insert.OnConflict, target, scope, rules, checks),
        };
        return _changes.AddReturning(target.Finish(node, hasNewRows: true), insert.Returning, scope);
    }

    private int[] BindColumns(ChangeTarget table, Insert insert)
    {
        if (insert.Columns.Count == 0)
        {
            int count = insert.Source?.Body is ValuesBody body && !RowBinder.HasStar(body.Rows[0]) ? body.Rows[0].Count
                : insert.Source is null && CopiedRows is null ? 0 : int.MaxValue;
            return [.. table.Names.Columns.Where(static column => column.IsShown).Take(count)
                .Select(column => table.Find(column, Privileges.Insert))];
        }

        List<int> ordinals = [];
        foreach (AssignmentTarget target in insert.Columns)
        {
            int ordinal = target.Path is ColumnReference ? table.Find(target, Privileges.Insert)
                : throw SqlException.NotSupported("INSERT into a part of a column", target.Position);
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

        BoundExpression[][] rows = new BoundExpression[body.Rows.Count][];
        PlanNode?[] inner = new PlanNode?[rows.Length];
        for (int r = 0; r < rows.Length; r++)
        {
            IReadOnlyList<Expression> given = body.Rows[r];
            if (given.Count != count)
                throw new SqlException(SqlState.SyntaxError, "VALUES lists must all be the same length", given[0].Position);
            rows[r] = new BoundExpression[count];
            for (int i = 0; i < count; i++)
                rows[r][i] = BindValue(table.Columns[ordinals[i]], given[i], isGiven[ordinals[i]], scope);
            if (scope.Subqueries.Count > 0)
                inner[r] = SubqueryBinder.Apply(new SingleRowNode(), scope);
        }

        return Array.TrueForAll(inner, static node => node is null) ? new ValuesNode(rows, slots)
            : new AppendNode([.. rows.Select((row, r) => new ProjectNode(inner[r] ?? new SingleRowNode(), row, slots))]);
    }

    private BoundExpression BindValue(Column column, Expression value, bool isGiven, Scope scope)
    {
        // Most values of a long list need no cast to be looked for.
        if (value is NumberLiteral number && (column.DeclaredType == SqlTypes.Int8 || column.DeclaredType == SqlTypes.Int4)
            && int.TryParse(number.Text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int whole))
        {
            return new ConstantValue(column.Type, SqlValue.From(whole));
        }

        if (value is StringLiteral text && (column.DeclaredType == SqlTypes.Text || column.DeclaredType == SqlTypes.VarChar)
            && (column.Modifier < 0 || text.Value.Length <= column.Modifier - TypeModifier.Header))
        {
            return new ConstantValue(column.Type, SqlValue.From(text.Value), column.Modifier);
        }

        if (value is not DefaultValue)
            return _changes.BindStored(column, plan.Expressions.Bind(value, scope), value.Position);
        if (!isGiven)
            return new ConstantValue(column.Type, SqlValue.Null);
        return _changes.BindAnyDefault(column, scope);
    }

    private static void CheckIdentity(Column column, Insert insert)
    {
        if (column.Generated is not null)
        {
            throw ChangePlanner.AlwaysGenerated(column, $"cannot insert a non-DEFAULT value into column \"{column.Name}\"");
        }

        if (column.Identity != IdentityKind.Always || insert.OverridesSystemValue is not null)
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

    private ConflictAction BindConflict(ConflictClause clause, ChangeTarget named, Scope scope, RowRules rules, StepChecks? checks)
    {
        Joins.TableItem target = named.IsView ? throw SqlException.NotSupported("ON CONFLICT through a view", clause.Position) : named.Item;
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
        int firstRead = plan.Relations.Count;
        BoundExpression?[] assigned = _changes.BindAssignments(named, clause.Assignments, both);
        BoundExpression? where = clause.UpdateWhere is null ? null : plan.Expressions.BindCondition(clause.UpdateWhere, both, "WHERE");
        // Such a query runs between the writes of the statement, and must not see them.
        if (plan.Relations.Skip(firstRead).Any(read => read.Id == table.Id || plan.Catalog.TryGetView(read.Schema, read.Name, out _)))
            throw SqlException.NotSupported("An inner query of the same table or of a view in ON CONFLICT", clause.Position);
        return new ConflictAction(indexes, excluded, new RowUpdate(table, assigned, rules, checks, where)
        {
            Steps = both.Subqueries.Count == 0 ? null : SubqueryBinder.Apply(new SingleRowNode(), both),
        });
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
