using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Groups;

/// <summary>Binds GROUP BY, and expands ROLLUP, CUBE and GROUPING SETS into a list of grouping sets.</summary>
internal sealed class GroupBinder(PlanContext plan, Scope scope, IReadOnlyList<OutputColumn> columns)
{
    private const int CubeMax = 12;
    private const int SetsMax = 4_096;

    private readonly GroupList _groups = new();

    /// <summary>Returns the grouping expressions and sets, or null if there is no GROUP BY.</summary>
    public GroupList? Bind(SelectBody select)
    {
        if (select.GroupBy.Count == 0)
            return null;
        AggregateList aggregates = scope.Aggregates!;
        WindowList windows = scope.Windows!;
        (scope.Aggregates, scope.Windows) = (null, null);
        if (select.GroupBy.All(static item => item is GroupingExpression))
        {
            foreach (GroupingItem item in select.GroupBy)
                BindElement(item);
            _groups.PinVolatile(plan.Layout);
        }
        else
        {
            List<int[]> sets = Multiply(select.GroupBy);
            if (select.IsGroupingDistinct)
                sets = [.. sets.DistinctBy(static set => string.Join(',', set.Order()))];
            _groups.Divide(sets, plan.Layout);
        }

        (scope.Aggregates, scope.Windows) = (aggregates, windows);
        if (SlotFinder.All(_groups.Values).Any(slot => windows.Calls.Exists(call => call.Slot == slot)))
            throw new SqlException(SqlState.WindowingError, "window functions are not allowed in GROUP BY", select.GroupBy[0].Position);
        if (_groups.Values.Any(group => aggregates.Calls.Any(call => SlotFinder.Any(group, slot => slot == call.Slot))))
        {
            throw new SqlException(SqlState.GroupingError, "aggregate functions are not allowed in GROUP BY",
                select.GroupBy[0].Position);
        }

        return _groups;
    }

    // ---- sets

    /// <summary>Returns the cross product of the items' grouping sets.</summary>
    private List<int[]> Multiply(IReadOnlyList<GroupingItem> items)
    {
        List<int[]> sets = [[]];
        foreach (GroupingItem item in items)
        {
            List<int[]> added = Expand(item);
            if ((long)sets.Count * added.Count > SetsMax)
                throw TooMany(item.Position);
            sets = [.. sets.SelectMany(set => added.Select(other => set.Union(other).ToArray()))];
        }

        return sets;
    }

    private static SqlException TooMany(int position) =>
        new(SqlState.StatementTooComplex, $"too many grouping sets present (maximum {SetsMax})", position);

    private List<int[]> Expand(GroupingItem item)
    {
        StackGuard.Check();
        if (item is not GroupingSet set)
            return [BindElement(item)];
        if (set.Kind == GroupingSetKind.Sets)
        {
            List<int[]> all = [.. set.Items.SelectMany(Expand)];
            return all.Count <= SetsMax ? all : throw TooMany(set.Position);
        }

        int[][] elements = [.. set.Items.Select(BindElement)];
        switch (set.Kind)
        {
            case GroupingSetKind.Rollup:
                return [.. Enumerable.Range(0, elements.Length + 1)
                    .Select(left => elements.Take(elements.Length - left).SelectMany(static element => element).Distinct().ToArray())];
            case GroupingSetKind.Cube when elements.Length > CubeMax:
                throw new SqlException(SqlState.TooManyColumns, $"CUBE is limited to {CubeMax} elements", set.Position);
            case GroupingSetKind.Cube:
                return [.. Enumerable.Range(0, 1 << elements.Length).Reverse()
                    .Select(mask => elements.Where((_, i) => (mask & (1 << i)) != 0).SelectMany(static element => element)
                        .Distinct().ToArray())];
            default:
                return [[]];
        }
    }

    // ---- values

    /// <summary>Binds one grouping element. A parenthesized list such as <c>(a, b)</c> groups by each of its fields.</summary>
    private int[] BindElement(GroupingItem item)
    {
        Expression value = ((GroupingExpression)item).Value;
        return value is RowConstructor { IsExplicit: false } row
            ? [.. row.Fields.Select(field => _groups.Add(BindValue(field)))] : [_groups.Add(BindValue(value))];
    }

    /// <summary>
    /// Binds a grouping expression. In GROUP BY a name means an input column if there is one, and an output column otherwise.
    /// </summary>
    private BoundExpression BindValue(Expression value)
    {
        if (value is ColumnReference { Parts.Count: 1 } column && !scope.HasColumn(column.Name)
            && OutputNames.Find(value, columns, "GROUP BY") is { } output)
            return output;

        // An item that calls GROUPING is no grouping expression. Binding it here reports that.
        if (scope.AsksForGrouping && value.RepeatedItem > 0)
            value = value with { RepeatedItem = 0 };
        return value is NumberLiteral or StringLiteral or NullLiteral or BooleanLiteral
            ? OutputNames.Find(value, columns, "GROUP BY")! : OutputNames.BindExpression(plan, value, scope, columns, _groups.Values);
    }
}
