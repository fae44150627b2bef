using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Groups;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan;

/// <summary>Plans one SELECT with the order and limit that belong to it.</summary>
/// <remarks><code>
/// names:   FROM → WHERE → select list → GROUP BY → HAVING → ORDER BY
/// steps:   join → filter → aggregate → filter → distinct → sort → limit → lock
/// </code>
/// All names are bound before the first step is planned: so scans read only columns that are used, and an index may serve the
/// order.</remarks>
internal sealed class SelectPlanner(PlanContext plan)
{
    /// <summary><paramref name="keepsLiterals"/>: see <see cref="QueryPlanner.Plan"/>.</summary>
    public QueryPlan Plan(SelectBody select, Query syntax, Scope around, bool keepsLiterals)
    {
        if (select.Into is not null)
            throw SqlException.NotSupported("SELECT INTO", select.Into.Position);
        Scope scope = new(around);
        List<BoundExpression> conditions = [];
        List<JoinItem> items = new FromBinder(plan).Bind(select.From, scope, conditions);
        if (select.Where is not null)
            conditions.AddRange(Conjunction.Split(plan.Expressions.BindCondition(select.Where, scope, "WHERE")));
        Subquery[] early = [.. scope.Subqueries];
        scope.Subqueries.Clear();

        Shown shown = BindShown(select, syntax, scope, keepsLiterals);
        (List<OutputColumn> columns, List<SortKey> order, List<BoundExpression> distinctOn) =
            (shown.Columns, shown.Order, shown.DistinctOn);
        bool isGrouped = shown.Groups is not null || shown.Having is not null || shown.Aggregates.Calls.Count > 0;
        if (isGrouped)
        {
            GroupCheck.CheckRecursion(items, select);
            GroupCheck.Check(shown.Values, shown.Groups, items, scope);
        }

        bool isDistinct = select.IsDistinct || distinctOn.Count > 0;
        if (isDistinct)
            CheckDistinct(select, columns, order, distinctOn, syntax);

        LockedRows locks = LockedRows.Bind(syntax.Locks, items, plan, isGrouped || isDistinct);
        bool isPlain = !isGrouped && !isDistinct && early.Length == 0 && shown.Windows.Calls.Count == 0;
        Access access = PlanRows(items, conditions, early, isPlain ? order : []);
        PlanNode node = isGrouped ? Group(access.Node, shown, scope) : access.Node;
        node = SubqueryBinder.Apply(node, scope);
        if (shown.Having is not null)
            node = new FilterNode(node, Conjunction.Split(shown.Having));
        node = shown.Windows.Apply(node);
        node = shown.Functions.Apply(node);
        if (order.Count > 0 && !access.IsOrdered)
            node = new SortNode(node, order);
        if (isDistinct)
            node = new DistinctNode(node, distinctOn.Count > 0 ? distinctOn : [.. columns.Select(static column => column.Value)]);
        node = locks.Apply(node);
        node = plan.Queries.AddLimit(node, syntax, around, order);
        return new QueryPlan(node, columns, scope.IsCorrelated);
    }

    /// <summary>What a query makes of the rows that it has found.</summary>
    private sealed record Shown(List<OutputColumn> Columns, GroupList? Groups, BoundExpression? Having, List<SortKey> Order,
        List<BoundExpression> DistinctOn, AggregateList Aggregates, WindowList Windows, SetCallList Functions)
    {
        /// <summary>In a grouped query they must be the same for a whole group.</summary>
        public IEnumerable<BoundExpression> Values =>
            [.. Columns.Select(static column => column.Value), .. Order.Select(static key => key.Value), .. DistinctOn,
                .. Having is null ? [] : new[] { Having }, .. Windows.Values, .. Functions.Arguments];
    }

    private Shown BindShown(SelectBody select, Query syntax, Scope scope, bool keepsLiterals)
    {
        Begin();
        List<OutputColumn> columns = BindItems(select.Items, scope, keepsLiterals && !select.IsDistinct);
        GroupList? groups = new GroupBinder(plan, scope, columns).Bind(select);
        if (scope.AsksForGrouping || groups?.Sets is not null)
        {
            // Once more: what is written as in GROUP BY reads what its set has of it. Columns that GROUP BY has named stay.
            scope.Groups = groups ??= new GroupList();
            List<OutputColumn> first = columns;
            SetCallList functions = scope.SetFunctions!;
            scope.Subqueries.RemoveAll(query => !groups.Values.Any(group => SlotFinder.Any(group, slot => slot == query.Slot)));
            Begin();
            scope.SetFunctions = functions;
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
        SetCallList sets = scope.SetFunctions!;
        (scope.Windows, scope.SetFunctions) = (null, null);
        BoundExpression? having = select.Having is null ? null : plan.Expressions.BindCondition(select.Having, scope, "HAVING");
        (scope.Windows, scope.SetFunctions) = (windows, sets);
        List<SortKey> order = BindOrder(syntax.OrderBy, scope, columns);
        List<BoundExpression> distinctOn = select.DistinctOn.ToList()
            .ConvertAll(value => BindKey(value, scope, columns, "SELECT DISTINCT ON"));
        return new Shown(columns, groups, having, order, distinctOn, aggregates, windows, sets);

        void Begin() => (scope.Aggregates, scope.Windows, scope.SetFunctions) =
            (new AggregateList(), new WindowList(select.Windows), new SetCallList(plan.Layout));
    }

    /// <summary>Inner queries and functions whose values tell the groups come before, the others behind.</summary>
    private static PlanNode Group(PlanNode node, Shown shown, Scope scope)
    {
        IReadOnlyList<BoundExpression> values = shown.Groups?.Values ?? [];
        SetCallList functions = shown.Functions.TakeFor(values);
        Subquery[] inner = [.. scope.Subqueries.Where(query =>
            values.Concat(functions.Arguments).Any(value => SlotFinder.Any(value, slot => slot == query.Slot)))];
        scope.Subqueries.RemoveAll(query => inner.Contains(query));
        node = inner.Length == 0 ? node : new SubqueryNode(node, inner);
        node = shown.Aggregates.ApplyInner(functions.Apply(node));
        return shown.Groups is { Sets: not null } sets
            ? new GroupingSetsNode(node, sets, shown.Aggregates.Calls)
            : new AggregateNode(node, shown.Groups?.Values, shown.Aggregates.Calls);
    }

    /// <summary>Conditions that need the value of an inner query come behind it, the others as early as they can.</summary>
    public static Access PlanRows(List<JoinItem> items, List<BoundExpression> conditions, Subquery[] inner, IReadOnlyList<SortKey> order)
    {
        if (inner.Length == 0)
            return JoinPlanner.Plan(items, conditions, order);
        Access access = JoinPlanner.Plan(items, conditions.FindAll(condition => !Reads(condition, inner)), order);

        // A value that depends on no row may lead to few rows, if it is computed before any is read.
        Subquery[] first = Array.FindAll(inner, static query => query is { Kind: SubqueryKind.Scalar, Query.IsCorrelated: false });
        Subquery[] others = Array.FindAll(inner, query => !first.Contains(query));
        if (first.Length > 0 && items.Count > 0 && !conditions.Exists(static condition => condition is ConstantValue))
        {
            Access direct = JoinPlanner.Plan(items, conditions.FindAll(condition => !Reads(condition, others)), order);
            if (direct.Cost < access.Cost)
            {
                PlanNode node = new NestedLoopNode(new SubqueryNode(new SingleRowNode(), first), direct.Node, [], isOuter: false);
                return direct with { Node = others.Length == 0 ? node : AddLate(node, others) };
            }
        }

        return access with { Node = AddLate(access.Node, inner) };

        FilterNode AddLate(PlanNode node, Subquery[] queries) =>
            new(new SubqueryNode(node, queries), conditions.FindAll(condition => Reads(condition, queries)));

        static bool Reads(BoundExpression condition, Subquery[] queries) =>
            SlotFinder.Any(condition, slot => Array.Exists(queries, query => query.Slot == slot));
    }

    // ---- the select list

    public List<OutputColumn> BindItems(IReadOnlyList<SelectItem> items, Scope scope, bool keepsLiterals = false)
    {
        List<OutputColumn> columns = [];
        foreach (SelectItem item in items)
        {
            if (item.Value is AllColumns all && (all.Qualifier.Count == 0 || scope.FindTable(all.Qualifier) is not null))
                columns.AddRange(Expand(all, scope));
            else if (item.Value is AllColumns or AllFields)
                columns.AddRange(RowBinder.Expand(Bind(item.Value), item.Position));
            else
                columns.Add(new OutputColumn(ColumnNames.Of(item), Bind(item.Value)));
        }

        return columns;

        BoundExpression Bind(Expression value) =>
            keepsLiterals && (value is StringLiteral or NullLiteral)
                ? plan.Expressions.Bind(value, scope) : plan.Expressions.BindValue(value, scope);
    }

    private static IEnumerable<OutputColumn> Expand(AllColumns all, Scope scope)
    {
        if (all.Qualifier.Count > 0)
        {
            ScopeTable table = scope.FindTable(all.Qualifier)
                ?? throw new SqlException(SqlState.UndefinedTable, $"missing FROM-clause entry for table \"{all.Qualifier[^1]}\"",
                    all.Position);
            return table.Columns.Where(static column => !column.IsHidden).Select(column => Read(table, column));
        }

        if (scope.Tables.Count == 0)
            throw new SqlException(SqlState.SyntaxError, "SELECT * with no tables specified is not valid", all.Position);
        return scope.ShownColumns.Select(column => Read(scope.Tables.Find(table => table.Columns.Contains(column))!, column));
    }

    private static OutputColumn Read(ScopeTable table, ScopeColumn column) => new(column.Name,
        column.Read(table.Name));

    // ---- order

    private List<SortKey> BindOrder(IReadOnlyList<SortItem> items, Scope scope, List<OutputColumn> columns) =>
        items.ToList().ConvertAll(item => SortKeyBinder.Bind(item, BindKey(item.Value, scope, columns, "ORDER BY")));

    /// <summary>Here a name means a column of the result first.</summary>
    private BoundExpression BindKey(Expression value, Scope scope, List<OutputColumn> columns, string clause) =>
        OutputNames.Find(value, columns, clause) ?? plan.Expressions.BindValue(value, scope);

    private static void CheckDistinct(
        SelectBody select, List<OutputColumn> columns, List<SortKey> order, List<BoundExpression> distinctOn, Query syntax)
    {
        for (int i = 0; i < order.Count; i++)
        {
            if (distinctOn.Count > 0)
            {
                if (i < distinctOn.Count && !distinctOn.Exists(value => value.Matches(order[i].Value)))
                {
                    throw new SqlException(RuntimeState.InvalidColumnReference,
                        "SELECT DISTINCT ON expressions must match initial ORDER BY expressions", select.DistinctOn[0].Position);
                }
            }
            else if (!columns.Exists(column => column.Value.Matches(order[i].Value)))
            {
                throw new SqlException(RuntimeState.InvalidColumnReference,
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list", syntax.OrderBy[i].Value.Position);
            }
        }

        foreach (OutputColumn column in columns)
        {
            if (!column.Value.Type.Format.HasOrder)
            {
                throw new SqlException(SqlState.UndefinedFunction, $"could not identify an equality operator for type {column.Value.Type}",
                    select.Position);
            }
        }
    }
}
