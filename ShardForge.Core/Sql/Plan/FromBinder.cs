using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.CommonTables;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;
using ShardForge.Sql.Security;
using ShardForge.Sql.SystemCatalog.Planning;

namespace ShardForge.Sql.Plan;

/// <summary>Turns what stands behind FROM into items that can be joined in any order, and makes their names known.</summary>
internal sealed class FromBinder(PlanContext plan)
{
    /// <summary>Conditions of inner joins are as good as those of WHERE: <paramref name="conditions"/> gets them.</summary>
    public List<JoinItem> Bind(IReadOnlyList<TableSource> sources, Scope scope, List<BoundExpression> conditions)
    {
        List<JoinItem> items = [];
        foreach (TableSource source in sources)
            items.AddRange(Bind(source, scope, conditions));
        return items;
    }

    private List<JoinItem> Bind(TableSource source, Scope scope, List<BoundExpression> conditions)
    {
        switch (source)
        {
            case NamedTable table:
                return [Add(BindTable(table, scope), scope, source)];
            case QueryTable query:
                return [Add(BindQuery(query, scope), scope, source)];
            case FunctionTable function:
                return [Add(new TableFunctionBinder(plan).Bind(function, scope), scope, source)];
            case Join { Alias: { } alias } join:
                return [BindNamedJoin(join, alias, scope)];
            case Join join:
                return BindJoin(join, scope, conditions);
            default:
                throw SqlException.NotSupported(source.GetType().Name, source.Position);
        }
    }

    private static JoinItem Add(JoinItem item, Scope scope, TableSource source)
    {
        foreach (ScopeTable table in item.Tables)
        {
            if (scope.Tables.Exists(other => other.Name == table.Name && other.Schema == table.Schema))
                throw new SqlException(SqlState.DuplicateAlias, $"table name \"{table.Name}\" specified more than once", source.Position);
            scope.Tables.Add(table);
        }

        return item;
    }

    // ---- single items

    private JoinItem BindTable(NamedTable source, Scope scope)
    {
        if (source.Sample is not null)
            throw SqlException.NotSupported("TABLESAMPLE", source.Position);
        if (source.Name.Schema is null && scope.FindCommonTable(source.Name.Name, source.Position) is { } common)
            return common.Refer(plan, source);
        if (SystemRelationItem.TryBind(plan, source) is { } system)
            return system;
        if (plan.FindView(source.Name) is { } view)
            return ViewExpander.Bind(plan, view, source);
        if (SequenceCall.TryPlanState(plan, source.Name) is { } state)
            return CreateDerived(state, source.Alias?.Name ?? source.Name.Name, source.Alias, isLateral: false);
        return BindTarget(source, Privileges.Select);
    }

    /// <summary>A real table, which a statement may also change. <paramref name="needed"/>: what the user must be allowed to do with
    /// it.</summary>
    public TableItem BindTarget(NamedTable source, Privileges needed) => new RelationBinder(plan).BindTable(source, needed);

    public static void CheckAliases(TableAlias? alias, int columnCount, string name)
    {
        if (alias is not null && alias.Columns.Count > columnCount)
        {
            throw new SqlException(RuntimeState.InvalidColumnReference,
                $"table \"{name}\" has {columnCount} columns available but {alias.Columns.Count} columns specified", alias.Position);
        }
    }

    private DerivedItem BindQuery(QueryTable source, Scope scope)
    {
        // Only LATERAL sees the items before it.
        Scope outer = source.IsLateral ? scope : scope.WithoutTables();
        QueryPlan query = plan.Queries.Plan(source.Query, outer);
        return CreateDerived(query, source.Alias?.Name ?? "unnamed_subquery", source.Alias, source.IsLateral);
    }

    public DerivedItem CreateDerived(QueryPlan query, string name, TableAlias? alias, bool isLateral)
    {
        CheckAliases(alias, query.Columns.Count, name);
        ScopeColumn[] columns = [.. query.Columns.Select((column, i) => new ScopeColumn(
            plan.Layout, alias is not null && i < alias.Columns.Count
                ? alias.Columns[i] : column.Name, column.Value.DeclaredType, column.Value.Modifier))];
        ScopeTable table = new(name, columns);
        return new DerivedItem(new DerivedNode(query.Node, [.. query.Columns.Select(static column => column.Value)], table), table,
            isLateral)
        { IsRecursion = query.Node is WorkingRowsNode };
    }

    // ---- joins

    private List<JoinItem> BindJoin(Join join, Scope scope, List<BoundExpression> conditions)
    {
        if (join.UsingAlias is not null)
            throw SqlException.NotSupported("An alias behind USING", join.Position);
        int firstLeft = scope.Tables.Count;
        List<BoundExpression> leftConditions = [];
        string? forbidden = plan.NoRecursionIn;
        if (join.Kind is JoinKind.Right or JoinKind.Full)
            plan.NoRecursionIn = "an outer join";
        List<JoinItem> left = Bind(join.Left, scope, leftConditions);
        plan.NoRecursionIn = join.Kind is JoinKind.Left or JoinKind.Full ? "an outer join" : forbidden;
        int firstRight = scope.Tables.Count;
        List<BoundExpression> rightConditions = [];
        List<JoinItem> right = Bind(join.Right, scope, rightConditions);
        plan.NoRecursionIn = forbidden;
        List<BoundExpression> on = BindCondition(join, scope, firstLeft, firstRight);
        for (int i = firstLeft; i < scope.Tables.Count; i++)
            scope.Tables[i].IsNullable |= join.Kind == JoinKind.Full || join.Kind == (i < firstRight ? JoinKind.Right : JoinKind.Left);
        if (scope.Subqueries.Count > 0 && join.Kind is not (JoinKind.Inner or JoinKind.Cross))
            throw SqlException.NotSupported("An inner query in the condition of an outer join", join.Position);
        switch (join.Kind)
        {
            case JoinKind.Cross or JoinKind.Inner:
                conditions.AddRange([.. leftConditions, .. rightConditions, .. on]);
                return [.. left, .. right];
            case JoinKind.Left:
                return [new OuterJoinItem(left, leftConditions, AsOne(right, rightConditions), on)];
            case JoinKind.Right:
                return [new OuterJoinItem(right, rightConditions, AsOne(left, leftConditions), on)];
            default:
                return [new FullJoinItem(AsOne(left, leftConditions), AsOne(right, rightConditions), on)];
        }
    }

    /// <summary>A join in brackets with a name: it hides the names in it, and its columns have new ones.</summary>
    private JoinItem BindNamedJoin(Join join, TableAlias alias, Scope scope)
    {
        Scope inner = scope.WithoutTables();
        List<BoundExpression> conditions = [];
        List<JoinItem> items = BindJoin(join, inner, conditions);
        ScopeColumn[] originals = [.. inner.ShownColumns];
        CheckAliases(alias, originals.Length, alias.Name);
        ScopeTable names = new(alias.Name, [.. originals.Select((column, i) => new ScopeColumn(
            plan.Layout, i < alias.Columns.Count ? alias.Columns[i] : column.Name, column.Type, column.Modifier) { Original = column })]);
        if (scope.Tables.Exists(other => other.Name == names.Name))
            throw new SqlException(SqlState.DuplicateAlias, $"table name \"{names.Name}\" specified more than once", join.Position);
        scope.Tables.Add(names);
        return new JoinedItem(items, conditions);
    }

    private static JoinItem AsOne(List<JoinItem> items, List<BoundExpression> conditions) =>
        items.Count == 1 && conditions.Count == 0 ? items[0] : new JoinedItem(items, conditions);

    private List<BoundExpression> BindCondition(Join join, Scope scope, int firstLeft, int firstRight)
    {
        if (join.On is not null)
            return Conjunction.Split(plan.Expressions.BindCondition(join.On, scope.From(firstLeft), "JOIN/ON"));
        List<string> names = join.IsNatural ? FindCommon(scope, firstLeft, firstRight) : [.. join.Using];
        List<BoundExpression> on = [];
        foreach (string name in names)
        {
            ScopeColumn leftColumn = FindColumn(scope, name, firstLeft, firstRight, "left", join.Position);
            ScopeColumn rightColumn = FindColumn(scope, name, firstRight, scope.Tables.Count, "right", join.Position);
            on.AddRange(Conjunction.Split(plan.Expressions.Equal(Read(leftColumn), Read(rightColumn), join.Position)));
            if (join.Kind == JoinKind.Full)
                throw SqlException.NotSupported("FULL JOIN with USING", join.Position);

            // The name alone means the side that is never missing.
            (ScopeColumn shown, ScopeColumn other) = join.Kind == JoinKind.Right ? (rightColumn, leftColumn) : (leftColumn, rightColumn);
            other.IsMerged = true;
            scope.Merged.Remove(other);
            if (!scope.Merged.Contains(shown))
                scope.Merged.Add(shown);
        }

        return on;
    }

    private static SlotValue Read(ScopeColumn column) => column.Read(table: null);

    private static List<string> FindCommon(Scope scope, int firstLeft, int firstRight)
    {
        HashSet<string> right = [.. VisibleColumns(scope, firstRight, scope.Tables.Count).Select(static column => column.Name)];
        return [.. VisibleColumns(scope, firstLeft, firstRight).Select(static column => column.Name).Where(right.Contains)];
    }

    private static IEnumerable<ScopeColumn> VisibleColumns(Scope scope, int first, int end) =>
        scope.Tables.GetRange(first, end - first).SelectMany(static table => table.Columns)
            .Where(static column => !column.IsHidden && !column.IsMerged);

    private static ScopeColumn FindColumn(Scope scope, string name, int first, int end, string side, int position)
    {
        ScopeColumn[] found = [.. VisibleColumns(scope, first, end).Where(column => column.Name == name)];
        return found.Length switch
        {
            1 => found[0],
            0 => throw new SqlException(SqlState.UndefinedColumn,
                $"column \"{name}\" specified in USING clause does not exist in {side} table", position),
            _ => throw new SqlException(SqlState.AmbiguousColumn, $"common column name \"{name}\" appears more than once in {side} table",
                position),
        };
    }
}

/// <summary>A condition as the parts that must all hold.</summary>
internal static class Conjunction
{
    public static List<BoundExpression> Split(BoundExpression condition)
    {
        List<BoundExpression> parts = [];
        Add(condition, parts);
        return parts;
    }

    private static void Add(BoundExpression condition, List<BoundExpression> parts)
    {
        if (condition is not LogicValue { IsAnd: true })
        {
            parts.Add(condition);
            return;
        }

        foreach (BoundExpression operand in condition.Operands)
            Add(operand, parts);
    }
}
