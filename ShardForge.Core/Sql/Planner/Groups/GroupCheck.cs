using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Groups;

/// <summary>
/// Verifies that every output expression of a grouped query has a single value for each group, and raises 42803 otherwise.
/// </summary>
internal sealed class GroupCheck(PlanContext plan, GroupList? groups, List<JoinItem> items, Scope scope)
{
    private readonly List<BoundExpression> _grouped = [];

    private HashSet<int> GroupedSlots => field ??= [.. groups?.Values.OfType<SlotValue>().Select(static group => group.Slot) ?? []];

    /// <summary>Checks <paramref name="values"/>. Those of <paramref name="beforeGrouping"/> may reference any column.</summary>
    public void Check(IEnumerable<BoundExpression> values, IEnumerable<BoundExpression> beforeGrouping)
    {
        _grouped.AddRange(beforeGrouping);
        foreach (BoundExpression value in values)
            Check(value);

        // A subquery inside a GROUP BY expression may reference any column, even where the select list repeats that expression.
        foreach (Subquery query in scope.Subqueries)
        {
            if (groups is not null && groups.Values.Concat(_grouped).Any(group => Reads(group, query)))
                continue;
            foreach (BoundExpression value in query.References.Concat(query.Outer.Select(static each => each.Value)))
                Check(value);
        }
    }

    private bool Reads(BoundExpression value, Subquery query) => SlotFinder.Any(value, slot => slot == query.Slot)
        || scope.Subqueries.Exists(around => around.Outer.Count > 0 && SlotFinder.Any(value, slot => slot == around.Slot)
            && around.Outer.Any(each => Reads(StackGuard.Descend(each.Value), query)));

    private void Check(BoundExpression value)
    {
        value = (value as SlotValue)?.Merged ?? value;

        // Columns are compared by their slots and not by their types, because USING may expose a column with a wider type.
        if ((value is SlotValue column && GroupedSlots.Contains(column.Slot)) || groups?.Values.Any(group => group.Matches(value)) == true)
        {
            _grouped.Add(value);
            return;
        }

        if (value is SlotValue { ColumnName: { } name } slot && scope.Tables.Exists(table => Owns(table, slot.Slot)) && !IsDetermined(slot))
        {
            throw new SqlException(SqlState.GroupingError,
                $"column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function", slot.Position);
        }

        foreach (BoundExpression operand in value.Operands)
            Check(operand);
    }

    private static bool Owns(ScopeTable table, int slot) => table.FindSlot(slot) >= 0;

    /// <summary>
    /// Returns whether a column is functionally dependent on the grouping columns, because they include its table's whole primary key.
    /// </summary>
    private bool IsDetermined(SlotValue slot)
    {
        if (groups is not null && scope.Tables.Find(each => Owns(each, slot.Slot)) is { CatalogKey: [_, ..] columns })
            return columns.All(key => groups.Common.OfType<SlotValue>().Any(group => group.Slot == key.UsedSlot));
        TableItem? owner = Flatten(items).FirstOrDefault(item => Owns(item.Names, slot.Slot));

        // As in PostgreSQL, the key of a parent counts for its children too, although it is not unique among them.
        Table? table = owner is { Table.IsUnion: true } ? plan.Catalog.GetTable(owner.Table.Id) : owner?.Table;
        bool isDetermined = groups is not null && owner is not null && !table!.Columns.Any(static column => column.IsHidden)
            && table.PrimaryKey.Columns.All(key => groups.Common.OfType<SlotValue>()
                .Any(group => group.Slot == owner.Names.Columns[owner.Table.IndexOfColumn(key.ColumnId)].UsedSlot));
        if (isDetermined)
            plan.Names?.Keys.Add(new UsedKey(table!.Id, TableIndex.PrimaryId, Position: 0));
        return isDetermined;
    }

    public static void CheckRecursion(List<JoinItem> items, SelectBody select)
    {
        if (items.Exists(IsRecursion))
        {
            throw new SqlException(SqlState.InvalidRecursion,
                "aggregate functions are not allowed in a recursive query's recursive term", select.Position);
        }

        static bool IsRecursion(JoinItem item) => item is DerivedItem { IsRecursion: true } || item.Parts.Any(IsRecursion);
    }

    private static IEnumerable<TableItem> Flatten(IEnumerable<JoinItem> items) =>
        items.SelectMany(static item => item is TableItem table ? [table] : Flatten(item.Parts));
}
