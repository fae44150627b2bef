using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>Plans INSERT, with ON CONFLICT and RETURNING.</summary>
internal sealed class InsertPlanner(PlanContext plan)
{
    private readonly ModifyPlanner _changes = new(plan);
    private bool _returnsSets;

    /// <summary>The source rows of COPY or MERGE, which replace the statement's own source.</summary>
    public QueryPlan? CopiedRows { get; init; }

    /// <summary>Whether this is an action of MERGE, which fires the statement triggers itself.</summary>
    public bool IsOfMerge { get; init; }

    /// <summary>Whether that MERGE returns the rows.</summary>
    public bool AreRowsRead { get; init; }

    /// <summary>Whether that MERGE also reads the target's columns, so that the rows must pass the SELECT policies.</summary>
    public bool MustBeVisible { get; init; }

    /// <summary>The columns whose slots have the inserted row, once the statement is planned.</summary>
    public ScopeTable? Inserted { get; private set; }

    public QueryPlan Plan(Insert insert, Scope? outer = null)
    {
        Scope around = _changes.CreateScope(insert.With, outer);
        Privileges needed = insert.OnConflict?.Assignments is null ? Privileges.Insert : Privileges.Insert | Privileges.Update;
        ModifyTarget target = new(plan, insert.Table, needed);
        Table table = target.Item.Table;
        plan.AddTarget(table.Id, TableLockMode.RowExclusive);
        IReadOnlyList<Column> columns = target.GetColumnsToInsert();
        int[] ordinals = BindColumns(target, insert);
        (PlanNode source, BoundExpression?[] values, bool[] isGiven) = BindSource(columns, ordinals, insert, around);
        bool isSingleRow = CopiedRows is null && insert.From is null && !_returnsSets
            && insert.Source?.Body is null or ValuesBody { Rows.Count: 1 };
        Scope defaults = new(outer: null);
        int[] missing = [.. Enumerable.Range(0, values.Length)
            .Where(i => !isGiven[i] || (insert.OverridesSystemValue == false && columns[i].Identity != IdentityKind.None))];
        foreach (int i in missing)
            values[i] = BindDefault(columns[i], defaults);

        // A default that calls a sequence function, such as currval('orders_id_seq'), must see the values that earlier columns drew.
        if (defaults.Subqueries.Count > 0 && missing.Any(i => columns[i].SequenceId is not null))
        {
            defaults = new Scope(outer: null);
            foreach (int i in missing.Where(i => !columns[i].IsHidden))
                values[i] = _changes.BindAnyDefault(columns[i], defaults);
        }

        // Such a default must also run before the next VALUES row draws its number, so the numbers cannot be drawn in a batch.
        if (defaults.Subqueries.Count > 0 && source is NumberedValuesNode numbered)
            source = numbered.Inputs[0];
        plan.Sequences.EndStage();
        Scope scope = new(around);
        scope.Tables.Add(target.Names);
        if (target.HasTriggersInstead)
        {
            return insert.OnConflict is { Constraint: not null } or { Keys.Count: > 0 } or { Assignments: not null }
                ? throw ConflictBinder.NoArbiter(insert.OnConflict)
                : Complete(_changes.PlanInstead(
                    target, TriggerType.Insert, SubqueryBinder.Apply(source, defaults), values, insert.Returning, scope), isSingleRow);
        }

        (RowConstraints rules, AsyncChecks? checks) = _changes.BindRules(table, target.Item.Names);
        Inserted = target.Names;
        target.Security?.IsRead = MustBeVisible || insert.OnConflict is { Constraint: not null } or { Keys.Count: > 0 };
        target.Security?.NoteReads(target, scope, where: null, [], insert.Returning);
        Sequence?[] sequences = [.. table.Columns.Zip(columns,
            (own, given) => (own.SequenceId ?? given.SequenceId) is { } id ? plan.Catalog.GetSequence(id) : null)];
        InsertNode node = new InsertNode
        {
            Source = SubqueryBinder.Apply(source, defaults),
            Table = table,
            SourceOnlyReads = plan.Targets.Count == 1 && !plan.CallsVolatileRoutine,
            IsCopy = CopiedRows is not null,
            Values = values,
            Sequences = sequences,
            Pooled = PooledKey.Of(plan.Catalog, table) is { } key && values[key.Ordinal] is null ? key : null,
            Rules = rules,
            Checks = checks,
            Triggers = new TriggerPlanner(plan).Bind(table, TriggerType.Insert),
            Policies = target.Security?.CheckNew(PolicyCommand.Insert),
            OnConflict = insert.OnConflict is null ? null : new ConflictBinder(plan, insert.OnConflict, target, scope).Bind(rules, checks),
        };
        plan.NeedsLocks |= node.NeedsLocks;
        target.Names.Inserted = new InsertedRows(node.OnConflict?.Excluded);
        PlanNode change = new PartitionChangePlanner(plan, target.Item).Insert(node);
        change = IsOfMerge ? change : TriggerPlanner.Around(change, node.Triggers, node.OnConflict?.Update?.Triggers);
        QueryPlan result = _changes.AddReturning(target, change, hasNewRows: true, insert.Returning, scope);
        node.OutputMayFail = !isSingleRow
            && (AreRowsRead || result.Node != change || result.Columns.Any(static each => each.Value is not (SlotValue or ConstantValue)));
        return Complete(result, isSingleRow);
    }

    /// <summary>Makes the statement run row by row if a function or trigger could tell that its rows are begun in batches.</summary>
    private QueryPlan Complete(QueryPlan result, bool isSingleRow)
    {
        if (!isSingleRow && (plan.Sequences is { Draws: true, IsWatched: true } || RevealingRoutines.AreCalledBy(plan)))
            plan.CallsVolatileRoutine = true;
        return result;
    }

    private BoundExpression? BindDefault(Column column, Scope steps)
    {
        if (column.SequenceId is { } drawn)
            plan.Sequences.NoteDraw(Oids.Of(drawn));
        return _changes.BindDefault(column, steps);
    }

    /// <summary>Returns the statement's VALUES list, or null if it has another source or the list has a star.</summary>
    public static ValuesBody? FindValues(Insert insert) =>
        insert.Source is { Body: ValuesBody body, OrderBy: [], Limit: null, Offset: null, With: null } && !RowBinder.HasStar(body.Rows[0])
            ? body : null;

    /// <summary>Plans the rows to insert, and returns the value that they give to each column.</summary>
    public (PlanNode Rows, BoundExpression?[] Values, bool[] IsGiven) BindSource(
        IReadOnlyList<Column> columns, int[] ordinals, Insert insert, Scope around)
    {
        BoundExpression?[] values = new BoundExpression?[columns.Count];
        bool[] isGiven = new bool[values.Length];
        if (insert.From is not { } from)
            return (Bind(around), values, isGiven);
        (Scope scope, List<BoundExpression> conditions) = (new(around), []);
        List<JoinItem> items = new FromBinder(plan).Bind([from], scope, conditions);
        PlanNode each = Bind(scope);
        new Unnesting(plan, items, conditions, locksRows: false).Apply(scope);
        return (new NestedLoopNode(JoinPlanner.Plan(plan, items, conditions, RowGoal.All).Node,
            each is NumberedValuesNode ? each.Inputs[0] : each, isOuter: false), values, isGiven);

        PlanNode Bind(Scope outer) => FindValues(insert) is { } body
            ? BindValuesInOrder(columns, ordinals, body, insert, outer, values, isGiven)
            : BindQuery(columns, ordinals, insert, outer, values, isGiven);
    }

    /// <summary>Returns the ordinal in the table of each column that the statement lists or implies.</summary>
    public int[] BindColumns(ModifyTarget table, Insert insert)
    {
        if (insert.Columns.Count == 0)
        {
            int count = insert.Source?.Body is ValuesBody body && !RowBinder.HasStar(body.Rows[0]) ? body.Rows[0].Count
                : insert.Source is null && CopiedRows is null ? 0 : int.MaxValue;
            return [.. table.Names.Columns.Where(static column => column.IsVisible).Take(count)
                .Select(column => table.Find(column, Privileges.Insert))];
        }

        List<int> ordinals = [];
        foreach (AssignmentTarget target in insert.Columns)
        {
            int ordinal = table.Find(target, Privileges.Insert), earlier = ordinals.IndexOf(ordinal);
            if (earlier >= 0 && (PartOf(insert, earlier) is null || target.Path is ColumnReference))
                throw new SqlException(SqlState.DuplicateColumn, $"column \"{target.Column}\" specified more than once", target.Position);
            ordinals.Add(ordinal);
        }

        return [.. ordinals];
    }

    /// <summary>
    /// Returns the target at an index if it is an element or field, such as <c>a[1]</c> or <c>c.f</c>, and null if it is a whole column.
    /// </summary>
    private static Expression? PartOf(Insert insert, int place) =>
        place < insert.Columns.Count && insert.Columns[place].Path is not ColumnReference and var path ? path : null;

    /// <summary>
    /// Binds targets that are array elements or fields. The column starts as NULL, and its parts are assigned one after another.
    /// </summary>
    /// <returns>An expression for each such target, and null for the other targets. The last target of a column has the column's complete
    /// value.</returns>
    private BoundExpression?[] BindParts(
        IReadOnlyList<Column> columns, int[] ordinals, Insert insert, Func<int, BoundExpression> bindValue, Scope scope)
    {
        BoundExpression?[] wholes = new BoundExpression?[insert.Columns.Count];
        for (int i = 0; i < wholes.Length; i++)
        {
            if (PartOf(insert, i) is not { } path)
                continue;
            Column column = columns[ordinals[i]];
            int earlier = ordinals.AsSpan(0, i).LastIndexOf(ordinals[i]);
            ConstantValue none = new(column.DeclaredType.Underlying, SqlValue.Null, column.Modifier);
            wholes[i] = new SubfieldAssignment(plan, scope).Bind(path, earlier < 0 ? none : wholes[earlier]!, bindValue(i));
            if (earlier >= 0)
                wholes[earlier] = none;
            if (ordinals.AsSpan().LastIndexOf(ordinals[i]) == i)
                wholes[i] = _changes.BindStored(column, wholes[i]!, path.Position);
        }

        return wholes;
    }

    private static void CheckCount(int count, int[] ordinals, Insert insert, int position)
    {
        if (count > ordinals.Length)
            throw new SqlException(SqlState.SyntaxError, "INSERT has more expressions than target columns", position);
        if (count < ordinals.Length && insert.Columns.Count > 0)
            throw new SqlException(SqlState.SyntaxError, "INSERT has more target columns than expressions", insert.Columns[count].Position);
    }

    // ---- VALUES: literals get the types of their columns, and DEFAULT is allowed

    /// <summary>Binds the list. If it calls <c>currval</c>, <c>set_config</c> or a column's sequence, defaults run in their turn.</summary>
    /// <remarks>A single row is computed in the order of the table's columns, and a row of a longer list from left to right.</remarks>
    private PlanNode BindValuesInOrder(IReadOnlyList<Column> columns, int[] ordinals, ValuesBody body, Insert insert, Scope around,
        BoundExpression?[] values, bool[] isGiven)
    {
        int readCount = plan.Sequences.ReadCount;
        PlanNode list = BindValues(columns, ordinals, body, insert, around, values, isGiven, drawsInList: false);
        Column[] missing = [.. columns.Where((_, i) => !isGiven[i])];
        plan.Sequences.EndStage();

        // The defaults are bound on trial, to see whether they draw from a sequence that the list calls.
        if (plan.Sequences.Draws)
            Array.ForEach(missing, column => BindDefault(column, new Scope(outer: null)));
        if ((plan.Sequences.ReadCount == readCount && !plan.ChangesSettings) || insert.OverridesSystemValue == false
            || !Array.Exists(missing, static each => each.SequenceId > 0 || each.Default is not null) || MayDrawKeyLast(missing))
        {
            return list;
        }

        if (body.Rows is not [var row] || insert.Columns.Any(static target => target.Path is not ColumnReference))
            return BindValues(columns, ordinals, body, insert, around, values, isGiven, drawsInList: true);
        Scope scope = new(around);
        int[] computed = [.. Enumerable.Range(0, columns.Count).Where(i => isGiven[i] || !columns[i].IsHidden)];
        BoundExpression[] bound = OrderedCalls.Bind(plan, scope, row, () => Array.ConvertAll(computed, i => isGiven[i]
            ? BindValue(columns[i], row[Array.IndexOf(ordinals, i)], isGiven: true, scope) : _changes.BindAnyDefault(columns[i], scope)));
        foreach ((int i, BoundExpression value) in computed.Zip(bound))
            (values[i], isGiven[i]) = (value, true);

        return SubqueryBinder.Apply(new SingleRowNode(), scope);
    }

    /// <summary>Whether a pooled key may wait for its parent, because the list cannot tell, as in <c>(currval('parents'))</c>.</summary>
    private bool MayDrawKeyLast(Column[] missing)
    {
        if (plan.Sequences.Draws || plan.CallsVolatileRoutine
            || !Array.Exists(missing, column => SequenceCall.FindPooled(plan, column) is not null)
            || Array.Exists(missing, column => column.SequenceId is { } id && plan.Sequences.Reads(Oids.Of(id))))
        {
            return false;
        }

        Scope trial = new(outer: null);
        Array.ForEach(missing, column => _changes.BindDefault(column, trial));
        return trial.Subqueries.Count == 0;
    }

    private PlanNode BindValues(IReadOnlyList<Column> columns, int[] ordinals, ValuesBody body, Insert insert, Scope around,
        BoundExpression?[] values, bool[] isGiven, bool drawsInList)
    {
        Scope scope = new(around);
        int count = body.Rows[0].Count;
        scope.SetFunctions = body.Rows.Count == 1 && !IsOfMerge && insert.From is null ? new SetReturningCallList(plan.Layout) : null;
        CheckCount(count, ordinals, insert, body.Rows[0][Math.Min(count - 1, ordinals.Length)].Position);
        int[] slots = new int[count];
        for (int i = 0; i < count; i++)
        {
            Column column = columns[ordinals[i]];
            bool isDefault = (insert.OverridesSystemValue == false && column.Identity != IdentityKind.None)
                || body.Rows.All(row => row.Count > i && row[i] is DefaultValue);
            slots[i] = plan.Layout.Allocate();
            if (isDefault && !(drawsInList && column is { Identity: IdentityKind.None, Generated: null }))
                continue;
            CheckIdentity(column, insert);
            isGiven[ordinals[i]] = true;
            values[ordinals[i]] = new SlotValue(column.Type, column.Modifier, slots[i]);
        }

        bool hasParts = insert.Columns.Any(static target => target.Path is not ColumnReference);
        if (!hasParts && body.Rows is LiteralRows literals
            && FastPathPlanner.TryPlanLiteralRows(plan, literals, Array.ConvertAll(ordinals, at => columns[at]), slots) is { } plain)
        {
            return plain;
        }

        BoundExpression[][] rows = new BoundExpression[body.Rows.Count][];
        PlanNode?[] inner = new PlanNode?[rows.Length];
        List<Subquery> steps = [];
        for (int r = 0; r < rows.Length; r++)
        {
            IReadOnlyList<Expression> given = body.Rows[r];
            if (given.Count != count)
                throw new SqlException(SqlState.SyntaxError, "VALUES lists must all be the same length", given[0].Position);
            rows[r] = OrderedCalls.Bind(plan, scope, given, () => BindRow(given));
            if (rows.Length == 1 && scope.Subqueries.Count > 1)
                OrderedCalls.Sort(scope, first: 0, rows[r].Index().OrderBy(each => ordinals[each.Index]).Select(static each => each.Item));
            steps.AddRange(scope.Subqueries);
            if (scope.Subqueries.Count > 0)
                inner[r] = SubqueryBinder.Apply(new SingleRowNode(), scope);
        }

        // A single row that calls a set-returning function stands for a SELECT without FROM.
        _returnsSets = scope.SetFunctions is { IsEmpty: false };
        if (_returnsSets)
        {
            SelectBody select = new(body.Position, [.. body.Rows[0].Select(static value => new SelectItem(value.Position, value, null))]);
            return BindQuery(columns, ordinals, insert with { Source = insert.Source! with { Body = select } }, around, values, isGiven);
        }

        if (steps.Count == 0)
            return new ValuesNode(rows, slots);
        AppendNode list = new([.. rows.Select((row, r) => new ProjectNode(inner[r] ?? new SingleRowNode(), row, slots))]);
        return SequenceBatch.FindCalls(steps) is { Length: > 1 } calls ? new NumberedValuesNode(list, calls) : list;

        BoundExpression[] BindRow(IReadOnlyList<Expression> given)
        {
            BoundExpression?[]? parts = hasParts ? BindParts(columns, ordinals, insert, BinderOf(given, scope), scope) : null;
            BoundExpression[] row = new BoundExpression[count];
            for (int i = 0; i < count; i++)
                row[i] = parts?[i] ?? BindValue(columns[ordinals[i]], given[i], isGiven[ordinals[i]], scope);
            return row;
        }
    }

    private Func<int, BoundExpression> BinderOf(IReadOnlyList<Expression> row, Scope scope) => i => row[i] is DefaultValue
        ? throw new SqlException(SqlState.FeatureNotSupported, "cannot set a part of a column to DEFAULT", row[i].Position)
        : plan.Expressions.Bind(row[i], scope);

    private BoundExpression BindValue(Column column, Expression value, bool isGiven, Scope scope)
    {
        if (FastPathPlanner.ReadsPlainLiterals(plan) && PlainLiterals.TryRead(value, column) is { } plain)
            return new ConstantValue(column.Type, plain, column.Modifier);
        if (value is not DefaultValue)
            return _changes.BindStored(column, plan.Expressions.Bind(value, scope), value.Position, scope);
        if (!isGiven)
            return new ConstantValue(column.Type, SqlValue.Null);
        return _changes.BindAnyDefault(column, scope);
    }

    private static void CheckIdentity(Column column, Insert insert)
    {
        if (column.Generated is not null)
        {
            throw ModifyPlanner.AlwaysGenerated(column, $"cannot insert a non-DEFAULT value into column \"{column.Name}\"");
        }

        if (column.Identity != IdentityKind.Always || insert.OverridesSystemValue is not null)
            return;
        SqlException error = ModifyPlanner.AlwaysGenerated(column, $"cannot insert a non-DEFAULT value into column \"{column.Name}\"");
        throw new SqlException(error.SqlState, error.Message) { Detail = error.Detail, Hint = "Use OVERRIDING SYSTEM VALUE to override." };
    }

    // ---- any other query

    private PlanNode BindQuery(
        IReadOnlyList<Column> columns, int[] ordinals, Insert insert, Scope around, BoundExpression?[] values, bool[] isGiven)
    {
        if (insert.Source is null && CopiedRows is null)
            return new ValuesNode([[]], []);
        QueryPlan query = CopiedRows ?? plan.Queries.Plan(insert.Source!, around, keepsLiterals: true);
        int position = insert.Source?.Position ?? 0;
        CheckCount(query.Columns.Count, ordinals, insert, position);
        Scope scope = new(around);
        BoundExpression?[] parts = BindParts(columns, ordinals, insert, i => query.Columns[i].Value, scope);
        for (int i = 0; i < query.Columns.Count; i++)
        {
            CheckIdentity(columns[ordinals[i]], insert);
            isGiven[ordinals[i]] = true;
            values[ordinals[i]] = parts.ElementAtOrDefault(i)
                ?? _changes.BindStored(columns[ordinals[i]], query.Columns[i].Value, position);
        }

        plan.Sequences.EndStage();
        return SubqueryBinder.Apply(query.Node, scope);
    }
}
