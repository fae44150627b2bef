using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Groups;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Binds and plans one SELECT, together with its ORDER BY and LIMIT.</summary>
/// <remarks><code>
/// binding order:  FROM → WHERE → select list → GROUP BY → HAVING → ORDER BY
/// operators:      see SelectSource
/// </code>
/// All names are bound before any operator is planned, so that scans read only the referenced columns and an index can supply the order.
/// </remarks>
internal sealed class SelectPlanner(PlanContext plan)
{
    /// <summary>Plans a SELECT. For <paramref name="keepsLiterals"/>, see <see cref="QueryPlanner.Plan"/>.</summary>
    public QueryPlan Plan(SelectBody select, Query syntax, Scope around, bool keepsLiterals, BranchSlots? branch = null)
    {
        if (select.Into is not null)
            throw SqlException.NotSupported("SELECT INTO", select.Into.Position);
        Scope scope = new(around);
        List<BoundExpression> conditions = [];
        int sideEffects = plan.SideEffects;
        List<JoinItem> items = new FromBinder(plan) { Locks = syntax.Locks, Branch = branch }.Bind(select.From, scope, conditions);
        int inferred = plan.Parameters.InferredCount;
        conditions.AddRange(BindWhere(select, syntax, scope, keepsLiterals));
        plan.Subqueries.ConditionSubqueries.MoveFrom(scope);

        bool inputChangesSettings = plan.ChangesSettings, hasVolatileInput = plan.SideEffects > sideEffects;
        SelectOutput output = BindOutput(select, syntax, scope, keepsLiterals, inferred);
        if (inputChangesSettings && output is { Streams: true, Order: [_, ..] } && syntax.Locks.Count == 0)
            output = output with { PrecedesSort = true };
        SizeLimits.CheckEntries(output.Columns.Count, "target lists", select.Position);
        if (output.IsGrouped)
        {
            RowMarks.RefuseExtremes(plan, output.Aggregates, output.Groups, conditions);
            GroupCheck.CheckRecursion(items, select);
            new GroupCheck(plan, output.Groups, items, scope).Check(output.Values, output.GroupedFunctions.Arguments);
        }

        bool isDistinct = select.IsDistinct || output.DistinctOn.Count > 0;
        if (isDistinct)
            CheckDistinct(select, output.Columns, output.Order, output.DistinctOn, syntax);

        // PostgreSQL has no other plan for DISTINCT ON than sorted input, so applications rely on that order.
        foreach (BoundExpression key in output.DistinctOn)
        {
            if (!output.Order.Exists(each => each.Value.Matches(key)))
                output.Order.Add(SortKey.Ascending(key));
        }

        if (ReferenceEquals(syntax, plan.CursorQuery) && output.Streams && !isDistinct && items is [TableItem only])
        {
            plan.CursorTable = only.Table;
            output.Columns.AddRange(only.ReadKey().Append(only.ReadXmin()).Select(static value => new OutputColumn("", value)));
        }

        bool isVolatile = plan.SideEffects > sideEffects;
        LockingClauses locks = LockingClauses.Bind(syntax.Locks, items, plan,
            output.IsGrouped || isDistinct || output.Windows.Calls.Count > 0 || !output.Functions.IsEmpty);
        foreach (ObjectName name in plan.Names is null ? [] : syntax.Locks.SelectMany(static clause => clause.Tables))
        {
            if (scope.FindTable([name.Name]) is { } locked)
                plan.Names!.Columns.Add(new UsedColumn(name.Position, Qualifiers: 1, locked, Column: null));
        }

        Subquery[] shownQueries = [.. scope.Subqueries];
        scope.Subqueries.Clear();
        DerivedItem.DropUnread(plan, items);
        new KnownBranches(plan).Apply(items, conditions);
        new Unnesting(plan, items, conditions, locksRows: !locks.IsEmpty).Apply(scope);
        SelectSource source = new(plan, items, conditions, output, shownQueries)
        {
            IsDistinct = isDistinct,
            Locks = locks,
            Limit = plan.Queries.BindLimit(syntax, around),
            IsVolatile = isVolatile,
            HasVolatileInput = hasVolatileInput,
            OuterUses = scope.OuterUses,
        };
        return new QueryPlan(source, output.Columns, scope.IsCorrelated);
    }

    private List<BoundExpression> BindWhere(SelectBody select, Query syntax, Scope scope, bool keepsLiterals)
    {
        int inferred = plan.Parameters.InferredCount;
        SqlException failure;
        try
        {
            return select.Where is null ? [] : Conjunction.Split(plan.Expressions.BindCondition(select.Where, scope, "WHERE"));
        }
        catch (SqlException error) when (plan.Parameters.NoteFailure(error) && plan.Parameters.IsTrial)
        {
            failure = error;
        }

        // In "select $1::date from t where d > $1 - 1", the select list gives the type that WHERE lacked.
        BindOutput(select, syntax, scope, keepsLiterals, inferred);
        throw failure;
    }

    private SelectOutput BindOutput(SelectBody select, Query syntax, Scope scope, bool keepsLiterals, int inferredBeforeWhere)
    {
        if (select.Windows.CountBy(static window => window.Name).FirstOrDefault(static each => each.Value > 1).Key is { } twice)
            throw new SqlException(SqlState.WindowingError, $"window \"{twice}\" is already defined", select.Position);
        keepsLiterals &= !select.IsDistinct || select.DistinctOn.Count > 0;
        Begin();
        OrderedCalls.Begin(plan, scope, select);
        List<OutputColumn> columns = plan.Parameters.BindEarlier(inferredBeforeWhere, () => BindItems(select.Items, scope, keepsLiterals));
        if ((scope.Subqueries.Count + scope.Tables.Count > 0 || scope.IsCorrelated) && OrderedCalls.Restart(plan, scope, select, first: 0,
            select is not { GroupBy: [], Having: null } || scope.Aggregates!.Calls.Count > 0 ? CallOrder.GroupedSteps
                : select is { IsDistinct: false, DistinctOn: [] } ? CallOrder.StableSteps : CallOrder.Steps))
        {
            Begin();
            columns = BindItems(select.Items, scope, keepsLiterals);
        }

        scope.SetFunctions!.IsComplete = true;
        int inferred = plan.Parameters.InferredCount;
        (Func<SlotValue, SlotValue>? merge, scope.MergeColumn) = (scope.MergeColumn, null);
        GroupList? groups = new GroupBinder(plan, scope, columns).Bind(select);
        scope.MergeColumn = merge;
        if (scope.AsksForGrouping || groups is { Sets: not null } or { Pinned.Values.Count: > 0 })
        {
            // Bind the select list again, so that expressions which match GROUP BY read the group's slots. Output columns that GROUP BY
            // referenced keep their first binding.
            scope.Groups = groups ??= new GroupList();
            List<OutputColumn> first = columns;
            SetReturningCallList functions = scope.SetFunctions.SplitAt(groups.Values).Early;
            HashSet<int> needed = [.. new SubquerySet(scope.Subqueries).NeededBy(groups.Values.Concat(functions.Arguments))
                .Select(static query => query.Slot)];
            scope.Subqueries.RemoveAll(query => !needed.Contains(query.Slot));
            Begin();
            (scope.SetFunctions, functions.IsComplete) = (functions, true);
            columns = BindItems(select.Items, scope, keepsLiterals);
            for (int i = 0; i < columns.Count; i++)
            {
                if (!groups.Values.Any(group => group.Matches(first[i].Value)))
                    continue;
                BoundExpression unused = columns[i].Value;
                columns[i] = first[i] with { Value = groups.Replace(first[i].Value) };
                scope.Subqueries.RemoveAll(query => unused != columns[i].Value && SlotFinder.Any(unused, slot => slot == query.Slot));
            }
        }

        AggregateList aggregates = scope.Aggregates!;
        WindowList windows = scope.Windows!;
        SetReturningCallList sets = scope.SetFunctions!;
        ShareWindowKeys(windows.Pinned, columns, scope);
        (scope.Windows, scope.SetFunctions) = (null, null);
        BoundExpression? having = select.Having is null ? null
            : plan.Parameters.BindEarlier(inferred, () => plan.Expressions.BindCondition(select.Having, scope, "HAVING"));
        (scope.Windows, scope.SetFunctions) = (windows, sets);
        List<BoundExpression> keys = [];
        List<SortKey> order = [.. syntax.OrderBy.Select(item => SortKeyBinder.Bind(plan, item, BindKey(item.Value, "ORDER BY"), keys))];
        List<BoundExpression> distinctOn = [.. select.DistinctOn.Select(value => BindKey(value, "SELECT DISTINCT ON"))];

        // A parameter that is sorted or grouped by cannot wait for its type.
        foreach (ParameterValue parameter in keys.Concat(groups?.Values ?? []).OfType<ParameterValue>())
        {
            if (parameter.Type == SqlTypes.Unknown && plan.Types.ResolveUnknown(parameter).Type != SqlTypes.Text)
                throw new SqlException(SqlState.AmbiguousParameter, $"inconsistent types deduced for parameter ${parameter.Index + 1}");
        }

        (SetReturningCallList early, SetReturningCallList late) = sets.SplitAt(groups?.Values ?? []);
        return new SelectOutput(columns, groups, having, order, distinctOn, aggregates, windows, late) { GroupedFunctions = early };

        void Begin() => (scope.Aggregates, scope.Windows, scope.SetFunctions) =
            (new AggregateList(), new WindowList(select.Windows), new SetReturningCallList(plan.Layout));

        // A bare name means an output column if there is one, and an input column otherwise.
        BoundExpression BindKey(Expression value, string clause)
        {
            keys.Add(OutputNames.Find(value, columns, clause) ?? OutputNames.BindExpression(plan, value, scope, columns, keys));
            return keys[^1];
        }
    }

    /// <summary>Makes the first output column that repeats a volatile key of a window show the value that the window has used.</summary>
    private static void ShareWindowKeys(PinnedKeys pinned, List<OutputColumn> columns, Scope scope)
    {
        foreach ((BoundExpression key, SlotValue slot) in pinned.Values.Zip(pinned.Slots))
        {
            if (columns.FindIndex(column => column.Value.Matches(key)) is not (>= 0 and int index))
                continue;
            List<Subquery> unused = new SubquerySet(scope.Subqueries).NeededBy([columns[index].Value]);
            scope.Subqueries.RemoveAll(query => unused.Exists(each => each.Slot == query.Slot));
            columns[index] = columns[index] with { Value = slot };
        }
    }

    // ---- the select list

    public List<OutputColumn> BindItems(IReadOnlyList<SelectItem> items, Scope scope, bool keepsLiterals = false)
    {
        List<OutputColumn> columns = [];
        foreach (SelectItem item in items)
        {
            if (item is { Value: not (AllColumns or AllFields), Alias: null })
                plan.Names?.UnnamedItems[item.Tokens] = item;
            if (item.Value is AllColumns all && (all.Qualifier.Count == 0 || scope.FindTable(all.Qualifier) is { Substitute: null }))
                columns.AddRange(Expand(all, scope));
            else if (item.Value is AllColumns or AllFields)
                columns.AddRange(new RowBinder(plan).BindStar(item.Value, scope, isSelected: true));
            else
                columns.Add(new OutputColumn(ColumnNames.Of(item), Bind(item.Value)) { Position = item.Position });
        }

        return columns;

        // A parameter that is only shown has no say in its type.
        BoundExpression Bind(Expression value) => (keepsLiterals && value is StringLiteral or NullLiteral)
            || ((keepsLiterals || plan.Parameters.IsTrial) && value is ParameterReference or NamedParameter)
                ? plan.Expressions.Bind(value, scope) : plan.Expressions.BindValue(value, scope);
    }

    private IEnumerable<OutputColumn> Expand(AllColumns all, Scope scope)
    {
        (ScopeTable Table, ScopeColumn Column)[] columns;
        if (all.Qualifier.Count > 0)
        {
            ScopeTable table = scope.FindTable(all.Qualifier)
                ?? throw new SqlException(SqlState.UndefinedTable, $"missing FROM-clause entry for table \"{all.Qualifier[^1]}\"",
                    all.Position);
            plan.Names?.Columns.Add(new UsedColumn(all.Position, all.Qualifier.Count, table, Column: null));
            columns = [.. table.Columns.Where(static column => !column.IsHidden).Select(column => (table, column))];
        }
        else
        {
            Dictionary<ScopeColumn, ScopeTable> owners = [];
            foreach (ScopeTable table in scope.Tables)
            {
                foreach (ScopeColumn column in table.Columns)
                    owners.TryAdd(column, table);
            }

            columns = scope.Tables.Count > 0
                ? [.. scope.ShownColumns.Select(column => (owners[column], column))]
                : throw new SqlException(SqlState.SyntaxError, "SELECT * with no tables specified is not valid", all.Position);
        }

        plan.Names?.Stars[all.Position] = columns;
        return columns.Select(each => new OutputColumn(each.Column.Name, scope.Merge(each.Column.Read(each.Table.Name))));
    }

    // ---- order

    private static void CheckDistinct(
        SelectBody select, List<OutputColumn> columns, List<SortKey> order, List<BoundExpression> distinctOn, Query syntax)
    {
        List<BoundExpression> missing = [.. distinctOn];
        for (int i = 0; i < order.Count; i++)
        {
            if (distinctOn.Count > 0)
            {
                missing.RemoveAll(order[i].Value.Matches);
                if (missing.Count > 0 && !distinctOn.Exists(order[i].Value.Matches))
                {
                    throw new SqlException(SqlState.InvalidColumnReference,
                        "SELECT DISTINCT ON expressions must match initial ORDER BY expressions", select.DistinctOn[0].Position);
                }
            }
            else if (!columns.Exists(column => column.Value.Matches(order[i].Value)))
            {
                throw new SqlException(SqlState.InvalidColumnReference,
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list", syntax.OrderBy[i].Value.Position);
            }
        }

        foreach (BoundExpression value in distinctOn.Count > 0 ? distinctOn : columns.Select(static column => column.Value))
        {
            if (!value.Type.Format.HasOrder)
            {
                throw new SqlException(SqlState.UndefinedFunction, $"could not identify an equality operator for type {value.Type}",
                    select.Position);
            }
        }
    }
}
