using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Ctes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner;

/// <summary>Binds the FROM clause: turns it into items that can be joined in any order, and adds their names to the scope.</summary>
internal sealed class FromBinder(PlanContext plan)
{
    private const string Unnamed = "unnamed_subquery";

    /// <summary>Binds a relation of <c>pg_catalog</c> or <c>information_schema</c>. It is set once, when the assembly is loaded.</summary>
    public static Func<PlanContext, NamedTable, JoinItem?> TryBindSystemRelation { get; set; } = null!;

    /// <summary>The locking clauses (FOR UPDATE, FOR SHARE and so on) of the query that is being bound.</summary>
    public IReadOnlyList<RowLock> Locks { get; init; } = [];

    /// <summary>The slots for the columns of tables, if the query is a branch of a long UNION.</summary>
    public BranchSlots? Branch { get; init; }

    /// <summary>
    /// Binds a FROM list. Inner join conditions are equivalent to WHERE conditions, and are added to <paramref name="conditions"/>.
    /// </summary>
    public List<JoinItem> Bind(IReadOnlyList<TableSource> sources, Scope scope, List<BoundExpression> conditions)
    {
        List<JoinItem> items = [];
        foreach (TableSource source in sources)
            items.AddRange(Bind(source, scope, conditions));
        if (items.Count > 1)
            FunctionItem.KeepOrder(items);
        return items;
    }

    private List<JoinItem> Bind(TableSource source, Scope scope, List<BoundExpression> conditions)
    {
        StackGuard.Check();
        switch (source)
        {
            case NamedTable table:
                return [Add(BindTable(table, scope), scope, source)];
            case QueryTable query:
                return [Add(BindQuery(query, scope), scope, source)];
            case FunctionTable function:
                return [Add(new TableFunctionBinder(plan).Bind(function, scope, mayInline: Locks.Count == 0), scope, source)];
            case Join { Alias: { } alias } join:
                return [BindNamedJoin(join, alias, scope)];
            case Join join:
                return BindJoin(join, scope, conditions);
            case RuleRows rows:
                return rows.Bind(plan, scope, conditions);
            default:
                throw SqlException.NotSupported(source.GetType().Name, source.Position);
        }
    }

    private JoinItem Add(JoinItem item, Scope scope, TableSource source)
    {
        foreach (ScopeTable table in item.Tables)
        {
            if (scope.Tables.Exists(other => other.Name == table.Name && other.Schema == table.Schema))
                throw new SqlException(SqlState.DuplicateAlias, $"table name \"{table.Name}\" specified more than once", source.Position);
            table.CanMarkRows = item is DerivedItem or FunctionItem;
            scope.Tables.Add(table);
            plan.Names?.Tables.Add(table);
        }

        return item;
    }

    // ---- single items

    private JoinItem BindTable(NamedTable source, Scope scope)
    {
        if (source.Sample is not null)
            return BindQuery(TableSamples.ToQuery(plan, source, scope), scope);
        if (source.Name.Schema is null && scope.FindCte(source.Name.Name, source.Position) is CteEntry common)
            return common.Refer(plan, source);
        if (new TriggerPlanner(plan).TryBindTransition(source) is { } transition)
            return transition;
        if (TryBindSystemRelation(plan, source) is { } system)
        {
            plan.ReadsSystemRelation = true;
            return system;
        }

        if (plan.FindView(source.Name) is { } view)
            return ViewExpander.Bind(plan, view, source, Locks);
        if (SequenceCall.TryPlanState(plan, source.Name) is { } state)
            return CreateDerived(state, source.Alias?.Name ?? source.Name.Name, source.Alias);
        TableItem item = BindTarget(source, Privileges.Select);
        for (int i = 0; Branch is not null && i < item.Names.Columns.Count; i++)
            item.Names.Columns[i].Branch = Branch;
        RowSecurityPlanner.For(plan, item)?.Restrict(PolicyCommand.Select);
        return item;
    }

    /// <summary>
    /// Binds a base table, which the statement may also modify. <paramref name="needed"/> gives the privileges that the user must have on
    /// it.
    /// </summary>
    public TableItem BindTarget(NamedTable source, Privileges needed) => new RelationBinder(plan).BindTable(source, needed);

    public static void CheckAliases(TableAlias? alias, int columnCount, string name)
    {
        if (alias is not null && alias.Columns.Count > columnCount)
        {
            throw new SqlException(SqlState.InvalidColumnReference,
                $"table \"{name}\" has {columnCount} columns available but {alias.Columns.Count} columns specified", alias.Position);
        }
    }

    private DerivedItem BindQuery(QueryTable source, Scope scope)
    {
        // Only a LATERAL subquery sees the preceding FROM items, but any sees OLD and NEW of a rule.
        Scope outer = source.IsLateral ? scope : scope.WithoutTables();
        outer.Tables.AddRange(source.IsLateral ? [] : scope.Tables.FindAll(static table => table.Substitute is not null));
        int firstReference = outer.InnerReferences.Count;
        QueryPlan query = plan.Queries.Plan(LockingClauses.PushInto(source.Query, source.Alias?.Name, Locks), outer);
        string name = source.Alias?.Name ?? (scope.FindTable([Unnamed]) is null ? Unnamed : $"{Unnamed}_{scope.Tables.Count}");
        DerivedItem item = CreateDerived(query, name, source.Alias, isBarrier: source.Query.Locks.Count > 0);
        item.LateralSlots = [.. SlotFinder.All(outer.InnerReferences.Skip(firstReference))];
        return item;
    }

    public DerivedItem CreateDerived(QueryPlan query, string name, TableAlias? alias, bool isBarrier = false)
    {
        CheckAliases(alias, query.Columns.Count, name);
        ScopeColumn[] columns = [.. query.Columns.Select((column, i) => new ScopeColumn(
            plan.Layout, alias is not null && i < alias.Columns.Count
                ? alias.Columns[i] : column.Name, column.Value.DeclaredType, column.Value.Modifier))];
        return DerivedItem.Create(query, new ScopeTable(name, columns), isBarrier);
    }

    // ---- joins

    private List<JoinItem> BindJoin(Join join, Scope scope, List<BoundExpression> conditions)
    {
        int firstLeft = scope.Tables.Count;
        List<BoundExpression> leftConditions = [];
        string? forbidden = plan.RecursionForbiddenIn;
        if (join.Kind is JoinKind.Right or JoinKind.Full)
            plan.RecursionForbiddenIn = "an outer join";
        List<JoinItem> left = Bind(join.Left, scope, leftConditions);
        plan.RecursionForbiddenIn = join.Kind is JoinKind.Left or JoinKind.Full ? "an outer join" : forbidden;
        int firstRight = scope.Tables.Count;
        List<BoundExpression> rightConditions = [];
        List<JoinItem> right = Bind(join.Right, scope, rightConditions);
        plan.RecursionForbiddenIn = forbidden;
        if (join.Kind is JoinKind.Right or JoinKind.Full
            && right.SelectMany(static item => item.References).Any(JoinedItem.Of(left, []).Owns))
        {
            throw new SqlException(SqlState.InvalidColumnReference,
                "The combining JOIN type must be INNER or LEFT for a LATERAL reference.", join.Position);
        }

        UsingColumns merged = new(plan, join);
        List<BoundExpression> on = join.On is null ? merged.Bind(scope, firstLeft, firstRight)
            : Conjunction.Split(plan.Expressions.BindCondition(join.On, scope.From(firstLeft), "JOIN/ON"));
        for (int i = firstLeft; i < scope.Tables.Count; i++)
            scope.Tables[i].IsNullable |= join.Kind == JoinKind.Full || join.Kind == (i < firstRight ? JoinKind.Right : JoinKind.Left);
        plan.Subqueries.ConditionSubqueries.MoveFrom(scope);
        if (join.Kind != JoinKind.Full && merged.Values.Count > 0)
        {
            (List<JoinItem> present, List<BoundExpression> own) = join.Kind == JoinKind.Right
                ? (right, rightConditions) : (left, leftConditions);
            ExtendedItem extended = new(JoinedItem.Of([.. present], [.. own]), merged.Computed, merged.Values);
            own.Clear();
            present.Clear();
            present.Add(extended);
        }

        (JoinItem first, JoinItem second) = (JoinedItem.Of(left, leftConditions), JoinedItem.Of(right, rightConditions));
        switch (join.Kind)
        {
            case JoinKind.Cross or JoinKind.Inner:
                conditions.AddRange([.. leftConditions, .. rightConditions, .. on]);
                return [.. left, .. right];
            case JoinKind.Left:
                return [new OuterJoinItem(first, second, on)];
            case JoinKind.Right:
                return [new OuterJoinItem(second, first, on)];
            default:
                FullJoinItem full = new(first, second, on, plan.Subqueries.ConditionSubqueries.Take(on));
                return [merged.Values.Count == 0 ? full : new ExtendedItem(full, merged.Computed, merged.Values)];
        }
    }

    /// <summary>
    /// Binds a parenthesized join with an alias. The alias hides the table names inside the join, and may rename its columns.
    /// </summary>
    private JoinItem BindNamedJoin(Join join, TableAlias alias, Scope scope)
    {
        Scope inner = scope.WithoutTables();
        List<BoundExpression> conditions = [];
        List<JoinItem> items = BindJoin(join, inner, conditions);
        ScopeColumn[] originals = [.. inner.ShownColumns];
        CheckAliases(alias, originals.Length, alias.Name);
        plan.Names?.Joined.UnionWith(inner.Tables.SelectMany(static table => table.Columns));
        if (alias.Columns.Count > 0)
            plan.Names?.NumberedColumns.UnionWith(inner.Tables.SelectMany(ColumnsIn));
        ScopeTable names = new(alias.Name, [.. originals.Select((column, i) => new ScopeColumn(
            plan.Layout, alias.Columns.ElementAtOrDefault(i) ?? column.Name, column.DeclaredType, column.Modifier) { Original = column })]);
        if (scope.Tables.Exists(other => other.Name == names.Name))
            throw new SqlException(SqlState.DuplicateAlias, $"table name \"{names.Name}\" specified more than once", join.Position);
        names.Joined = inner.Tables;
        plan.Names?.Aliased.Add((alias, names));
        scope.Tables.Add(names);
        return new JoinedItem(items, conditions);

        static IEnumerable<ScopeColumn> ColumnsIn(ScopeTable table) =>
            [.. table.Columns, .. StackGuard.Descend(table).Joined.SelectMany(ColumnsIn)];
    }
}
