using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Plans UPDATE and DELETE. Also binds the parts that INSERT shares with them: assignments, defaults, constraints and RETURNING.
/// </summary>
internal sealed class ModifyPlanner(PlanContext plan)
{
    /// <summary>Binds further conditions for the target's rows, which leave out those that conditional INSTEAD rules take.</summary>
    public Func<ModifyTarget, Scope, List<JoinItem>, IEnumerable<BoundExpression>>? Filter { get; init; }

    public QueryPlan PlanUpdate(Update update, Scope? around = null)
    {
        Scope scope = CreateScope(update.With, around);
        ModifyTarget named = BindTarget(update.Table, scope, Privileges.Update);
        TableItem target = named.Item;
        List<BoundExpression> conditions = named.BindConditions(scope);
        List<JoinItem> items = [named.Rows, .. new FromBinder(plan).Bind(update.From, scope, conditions)];
        named.Security?.NoteReads(named, scope, update.Where, update.Assignments, update.Returning);
        named.Security?.Restrict(PolicyCommand.Update);
        PlanNode source = PlanSource(named, items, update.Where, conditions, scope);
        int inferred = plan.Parameters.InferredCount;
        BoundExpression?[] values = BindAssignments(named, update.Assignments, scope);
        foreach ((Column column, ScopeColumn read) in target.Table.Columns.Zip(target.Names.Columns))
            read.IsOnlyOfNewRow = column.IsVirtual && read.UsedSlot < 0;
        named.RequireStoredColumns();
        if (named.HasTriggersInstead)
            return PlanInstead(named, TriggerType.Update, SubqueryBinder.Apply(source, scope), values, update.Returning, scope);
        RowRecheck recheck = new RecheckPlanner(plan, [target]).Plan(items, conditions, [.. scope.Subqueries]);
        TargetRows found = new(SubqueryBinder.Apply(source, scope), RecheckPlanner.Describe(target), recheck)
        {
            Cursor = (update.Where as CurrentRowOf)?.Cursor,
        };
        (RowConstraints rules, AsyncChecks? checks) = BindRules(target.Table, target.Names);
        TriggerSet? triggers = new TriggerPlanner(plan).BindUpdate(target.Table, values);
        RowUpdate change = new(target.Table, values, rules, checks, Condition: null)
        {
            Triggers = triggers,
            OldRow = named.OldRow,
            Policies = named.Security?.CheckNew(PolicyCommand.Update),
        };
        PlanNode node = TriggerPlanner.Around(new PartitionChangePlanner(plan, target).Update(found, change), triggers);
        return plan.Parameters.BindEarlier(inferred, () => AddReturning(named, node, hasNewRows: true, update.Returning, scope));
    }

    public QueryPlan PlanDelete(Delete delete, Scope? around = null)
    {
        Scope scope = CreateScope(delete.With, around);
        ModifyTarget named = BindTarget(delete.Table, scope, Privileges.Delete);
        TableItem target = named.Item;
        List<BoundExpression> conditions = named.BindConditions(scope);
        List<JoinItem> items = [named.Rows, .. new FromBinder(plan).Bind(delete.Using, scope, conditions)];
        named.Security?.NoteReads(named, scope, delete.Where, [], delete.Returning);
        named.Security?.Restrict(PolicyCommand.Delete);
        PlanNode source = PlanSource(named, items, delete.Where, conditions, scope);
        named.RequireStoredColumns();
        if (named.HasTriggersInstead)
            return PlanInstead(named, TriggerType.Delete, source, [], delete.Returning, scope);
        RowRecheck recheck = new RecheckPlanner(plan, [target]).Plan(items, conditions, []);
        TriggerSet? triggers = new TriggerPlanner(plan).Bind(target.Table, TriggerType.Delete);
        PlanNode node = new PartitionChangePlanner(plan, target).Delete(
            new TargetRows(source, RecheckPlanner.Describe(target), recheck) { Cursor = (delete.Where as CurrentRowOf)?.Cursor }, triggers);
        return AddReturning(named, TriggerPlanner.Around(node, triggers), hasNewRows: false, delete.Returning, scope);
    }

    /// <summary>Plans a change of a view by its INSTEAD OF triggers. <paramref name="source"/> has the old rows, or the new ones.</summary>
    public QueryPlan PlanInstead(ModifyTarget target, TriggerType operation, PlanNode source, IReadOnlyList<BoundExpression?> values,
        IReadOnlyList<SelectItem> returning, Scope scope)
    {
        // A view that has no such triggers is only being bound.
        plan.NeedsLocks = true;
        TriggerSet triggers = new TriggerPlanner(plan).Bind(target.Item.Table, operation, ordinal => values[ordinal] is not null)
            ?? new TriggerSet(target.Item.Table.Id, operation, target.Item.Table.Columns.Count, []);
        PlanNode node = TriggerPlanner.Around(
            new InsteadOfNode(source, triggers, operation, target.Item.Names, values) { OldRow = target.OldRow }, triggers);
        return AddReturning(target, node, hasNewRows: operation != TriggerType.Delete, returning, scope);
    }

    /// <summary>
    /// Creates the statement's scope and binds its CTEs. <paramref name="around"/> is the scope of the enclosing statement if this
    /// statement is a data-modifying CTE, and null at the top level.
    /// </summary>
    public Scope CreateScope(WithClause? with, Scope? around)
    {
        Scope scope = new(around);
        if (with is not null)
            plan.Queries.BindCtes(with, scope);
        return scope;
    }

    public ModifyTarget BindTarget(NamedTable table, Scope scope, Privileges needed)
    {
        ModifyTarget target = new(plan, table, needed);
        target.Item.KeepEntries(plan.Layout);
        plan.AddTarget(target.Item.Table.Id, TableLockMode.RowExclusive);
        scope.Tables.Add(target.Names);
        return target;
    }

    private PlanNode PlanSource(ModifyTarget target, List<JoinItem> items, Expression? where, List<BoundExpression> conditions, Scope scope)
    {
        BoundExpression[] currentRow = where is CurrentRowOf current ? [.. BindCurrentRow(target, current)] : [];
        if (where is not (null or CurrentRowOf))
            conditions.AddRange(Conjunction.Split(plan.Expressions.BindCondition(where, scope, "WHERE")));
        conditions.AddRange(Filter?.Invoke(target, scope, items) ?? []);

        // SET and RETURNING are bound after the join is planned, and may read a whole row of its nullable side or a partition's tableoid.
        foreach (ScopeTable table in scope.Tables.Skip(1).Where(static each => each.IsNullable || each.NeverNull is { IsSystem: true }))
            Array.ForEach(table.RequestNeverNull(plan.Layout), static marker => _ = marker.Column.Slot);
        plan.Subqueries.ConditionSubqueries.MoveFrom(scope);
        new KnownBranches(plan).Apply(items, conditions);
        new Unnesting(plan, items, conditions, locksRows: true).Apply(scope);

        // The cursor's row stays its row under another key, so the conditions that find it are not among those that are rechecked.
        return JoinPlanner.Plan(plan, items, currentRow.Length == 0 ? conditions : [.. conditions, .. currentRow], RowGoal.All).Node;
    }

    /// <summary>
    /// Binds WHERE CURRENT OF as a comparison with the primary key of the row that the cursor is on when the statement runs.
    /// </summary>
    private IEnumerable<BoundExpression> BindCurrentRow(ModifyTarget target, CurrentRowOf current)
    {
        Table table = target.IsView ? throw SqlException.NotSupported("WHERE CURRENT OF on a view", current.Position) : target.Item.Table;
        if (table.IsPartitioned || table.IsUnion)
            throw SqlException.NotSupported("WHERE CURRENT OF on a table with partitions or children", current.Position);
        IEnumerable<BoundExpression> key = target.Item.ReadKey().Select((column, i) => Equal(column, i, cursor => KeyOf(cursor)[i]));

        // A transaction that has reused a key sees two rows with it (FreedKeys). A cursor on the new row means only that one.
        BoundExpression isOwn = Equal(target.Item.ReadXmin(), -1, cursor =>
            KeyOf(cursor)[^1] is { IsNull: false } xmin && xmin.Integer == cursor.Transaction!.Id ? xmin : SqlValue.Null);
        return key.Append(new BooleanTestValue(isOwn, expected: false, isNegated: true));

        ReadOnlySpan<SqlValue> KeyOf(IOpenCursor cursor) => cursor.Followed ?? cursor.KeyIn(table);

        BoundExpression Equal(BoundExpression column, int number, Func<IOpenCursor, SqlValue> read) => plan.Expressions.Equal(column,
            new ContextValue(column.Type, TypeModifier.None, $"{current.Cursor}[{number}]",
                context => read(context.Server!.SessionAs<IPlannerSession>().GetCursor(current.Cursor))), current.Position);
    }

    /// <summary>Binds RETURNING. Without that clause the plan has no columns, and its rows are only counted.</summary>
    public QueryPlan AddReturning(ModifyTarget target, PlanNode node, bool hasNewRows, IReadOnlyList<SelectItem> returning, Scope scope)
    {
        if (returning.Count == 0)
            return new QueryPlan(target.Finish(node, hasNewRows), [], IsCorrelated: false);
        (List<OutputColumn> columns, RowVersionNames versions) = BindReturning(target, returning, scope);
        SlotCopies after = new();
        (List<(int, BoundExpression)> old, List<(int, BoundExpression)> @new) = (versions.ReadOld(), versions.ReadNew());
        after.All.AddRange(hasNewRows ? @new : old);
        target.OldRow.All.AddRange(old);
        node = target.Finish(node, hasNewRows);
        node = versions.Slots.ToArray() is [_, ..] slots ? new ReturningNode(node, after, slots) : node;
        return new QueryPlan(SubqueryBinder.Apply(node, scope), columns, IsCorrelated: false);
    }

    public (List<OutputColumn> Columns, RowVersionNames Versions) BindReturning(
        ModifyTarget target, IReadOnlyList<SelectItem> returning, Scope scope)
    {
        RowVersionNames versions = RowVersionNames.AddTo(scope, returning, target, plan);
        List<OutputColumn> columns = OrderedCalls.Bind(plan, scope, returning, () => new SelectPlanner(plan).BindItems(returning, scope));
        SizeLimits.CheckEntries(columns.Count, "target lists");
        plan.HideWritesFrom(scope);
        return (columns, versions);
    }

    // ---- assignments and defaults

    public BoundExpression?[] BindAssignments(ModifyTarget target, IReadOnlyList<Assignment> assignments, Scope scope)
    {
        int firstStep = scope.Subqueries.Count;
        BoundExpression?[] values = OrderedCalls.Bind(plan, scope, assignments, () => BindEach(target, assignments, scope));
        OrderedCalls.Sort(scope, firstStep, values);
        return values;
    }

    private BoundExpression?[] BindEach(ModifyTarget target, IReadOnlyList<Assignment> assignments, Scope scope)
    {
        Table table = target.Item.Table;
        HashSet<int> partial = [];
        BoundExpression?[] values = new BoundExpression?[table.Columns.Count];
        foreach (Assignment assignment in assignments)
        {
            BoundExpression[]? found = assignment switch
            {
                { IsRow: true, Value: ScalarQuery query } => plan.Subqueries.BindRow(query.Query, scope),
                { IsRow: true, Value: RowConstructor row } when RowBinder.HasStar(row.Fields) => new RowBinder(plan).BindFields(row, scope),
                _ => null,
            };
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
                int ordinal = target.Find(assignment.Targets[i], Privileges.Update);
                Expression path = assignment.Targets[i].Path;
                if ((path is ColumnReference || partial.Add(ordinal)) && values[ordinal] is not null)
                {
                    throw new SqlException(
                        SqlState.SyntaxError, $"multiple assignments to same column \"{table.Columns[ordinal].Name}\"",
                            assignment.Targets[i].Position);
                }

                Column column = target.GetColumnToUpdate(ordinal);
                bool isComputed = column is { Identity: IdentityKind.Always } or { Generated: not null };
                if (isComputed && (given[i] is not DefaultValue || target.IsView))
                {
                    throw AlwaysGenerated(table.Columns[ordinal],
                        $"column \"{table.Columns[ordinal].Name}\" can only be updated to DEFAULT");
                }

                BoundExpression value = given[i] is DefaultValue && path is ColumnReference
                    ? BindAnyDefault(column, scope) : found?[i] ?? plan.Expressions.Bind(given[i], scope);
                values[ordinal] = path is ColumnReference ? BindStored(table.Columns[ordinal], value, given[i].Position, scope)
                    : new SubfieldAssignment(plan, scope)
                        .Bind(path, values[ordinal] ?? target.Item.Names.Columns[ordinal].Read(table: null), value);
            }
        }

        // Domain constraints are checked after all assigned fields and elements have their values.
        foreach (int ordinal in partial)
            values[ordinal] = BindStored(table.Columns[ordinal], values[ordinal]!, position: 0);
        return values;
    }

    public static SqlException AlwaysGenerated(Column column, string message) => new(SqlState.GeneratedAlways, message)
    {
        Detail = column.Generated is not null ? $"Column \"{column.Name}\" is a generated column."
            : $"Column \"{column.Name}\" is an identity column defined as GENERATED ALWAYS.",
    };

    /// <summary>Applies the assignment cast in its turn among the calls of a list, because it may depend on the time zone.</summary>
    public BoundExpression BindStored(Column column, BoundExpression value, int position, Scope scope) =>
        scope.Calls == CallOrder.StableSteps
            ? OrderedCalls.Place(plan, scope, BindStored(column, value, position)) : BindStored(column, value, position);

    /// <summary>Applies the assignment cast to the column's type, or throws if there is none.</summary>
    public BoundExpression BindStored(Column column, BoundExpression value, int position) =>
        plan.Types.Convert(value, column.DeclaredType, column.Modifier, CastContext.Assignment, position)
            ?? throw new SqlException(
                SqlState.DatatypeMismatch, $"column \"{column.Name}\" is of type {column.Type} but expression is of type {value.Type}",
                    position)
            {
                Hint = "You will need to rewrite or cast the expression.",
            };

    /// <summary>
    /// Binds a column's default. Unlike <c>BindDefault</c>, also handles serial and identity columns, with a plan step that calls the
    /// sequence.
    /// </summary>
    public BoundExpression BindAnyDefault(Column column, Scope scope) => column.SequenceId is null ? BindDefault(column, scope)!
        : BindStored(column, SequenceCall.BindDefault(plan, column, scope), position: 0);

    /// <summary>Binds a column's default expression.</summary>
    /// <remarks>
    /// <paramref name="steps"/> receives the calls that must run before the value is computed. Pass null to only validate the default.
    /// </remarks>
    /// <returns>The default, or null for a hidden column or a column that takes its value from a sequence.</returns>
    public BoundExpression? BindDefault(Column column, Scope? steps = null)
    {
        if (steps is not null && column is { SequenceId: { } sequence, Identity: IdentityKind.None })
            Authorization.Check(plan.Evaluation, sequence, Privileges.Usage | Privileges.Update);
        if (column.SequenceId is not null || column.IsHidden)
            return null;
        if (column.Generated is not null)
            return new ConstantValue(column.Type, SqlValue.Null);
        Expression value = (column.Default ?? column.DeclaredType.Definition?.Default) is { } text
            ? StoredSpelling.Read(text) : new NullLiteral(0);
        Scope scope = new(outer: null) { Calls = steps?.Calls ?? CallOrder.OutsideList };
        using BindContext.SealScope stored = plan.Under(value.Seal);
        BoundExpression bound = plan.BindStoredText(() => BindStored(column, plan.Expressions.Bind(value, scope), position: 0, scope));
        steps?.Subqueries.AddRange(scope.Subqueries);
        steps?.Calls = scope.Calls;
        return bound;
    }

    /// <summary>
    /// Binds a table's CHECK constraints and generated columns. A writer must apply both results: first the rules, then the checks that
    /// call a function asynchronously.
    /// </summary>
    public (RowConstraints Rules, AsyncChecks? Steps) BindRules(Table table, ScopeTable names) => plan.BindStoredText(() =>
    {
        // A view may have renamed the columns, so the expressions are bound against the table's own names.
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable(table.Name, [.. table.Columns.Select((column, i) =>
            new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier)
            {
                Original = names.Columns[i],
                IsHidden = column.IsHidden,
            })]));
        VirtualColumns.Bind(plan, table, names);
        foreach ((int ordinal, _) in table.Columns.Index().Where(static each => each.Item is { IsVirtual: true, IsNotNull: true }))
            _ = names.Columns[ordinal].Slot;
        (int Index, BoundExpression Value)[] written = [.. table.Columns.Index().Where(static each => each.Item.Generated is not null)
            .Select(each => (each.Index, each.Item.IsVirtual ? new ConstantValue(each.Item.Type, SqlValue.Null)
                : plan.Expressions.Bind(StoredSpelling.Read(each.Item.Generated!), scope)))];
        (int, BoundExpression)[] generated = Array.ConvertAll(written, each =>
        {
            using BindContext.SealScope stored = plan.Under(Seal.Read(table.Columns[each.Index].Generated!));
            return (each.Index, BindStored(table.Columns[each.Index], each.Value, position: 0));
        });
        if (scope.Subqueries.Count > 0)
            throw SqlException.NotSupported("A function that runs statements, in a generated column,");

        // As in PostgreSQL, the cast to the column's type may depend on the session, such as that from timestamptz to timestamp.
        if (Array.Exists(written, static each => !VolatilityCheck.IsImmutable(each.Value)))
            throw new SqlException(SqlState.InvalidObjectDefinition, "generation expression is not immutable");
        (TableCheckConstraint, BoundExpression)[] checks =
            [.. table.Checks.OrderBy(static check => check.Name, StringComparer.Ordinal).Select(check =>
            (check, plan.Expressions.BindCondition(StoredSpelling.Read(check.Condition), scope, "CHECK")))];
        // DDL passes a changed copy of the table, whose rows are in the right partition already.
        PartitionConstraint? partition = table.Parent != 0 && !plan.OnlyBinds
            && ReferenceEquals(table, plan.Catalog.FindTable(table.Id))
            ? PartitionConstraint.Of(plan.Catalog, table) : null;
        RowConstraints rules = new(table, names, checks, generated) { Partition = partition };
        plan.HideWritesFrom(scope);
        AsyncChecks? steps = scope.Subqueries.Count == 0 ? null : new AsyncChecks(SubqueryBinder.Apply(new SingleRowNode(), scope), rules);
        return (steps is null ? rules : new RowConstraints(table, names, [], generated) { Partition = partition }, steps);
    });
}
