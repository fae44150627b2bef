using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Chooses the foreign key that leads to a table's parent, in a database with <c>colocation by_parent</c> (R290).</summary>
/// <remarks>
/// An order line references an order and a product, and can lie beside only one of them. No choice is wrong for a result or a constraint,
/// so this may guess. It looks at definitions alone, so that the same migrations give the same placement whatever rows there are.
/// </remarks>
internal static class ParentChoice
{
    // Such a table has a few rows that very many others reference, so its children would crowd into a few slots.
    private static readonly string[] s_lookups =
    [
        "status", "statuses", "type", "types", "kind", "kinds", "state", "states", "category", "categories", "country", "countries",
        "currency", "currencies", "language", "languages",
    ];

    /// <returns>The ids of the columns whose hash is the parent's slot, or none if the table has no parent.</returns>
    public static int[] Choose(Table table, Func<long, Table> getTable)
    {
        Table Get(long id) => id == table.Id ? table : getTable(id);
        return (from key in table.ForeignKeys
                let parent = Get(key.ReferencedTable)
                let columns = key.MapPlacingColumns(parent) ?? [.. key.Columns.Distinct()]
                let isNamed = table.Indexes.Any(index => StorageOptions.IsNamed(index) && index.GetPlacingColumns().SequenceEqual(columns))
                where isNamed || !IsLookup(parent)
                orderby isNamed descending,
                    parent.Id == table.Id,
                    key.Columns.All(id => table.Columns[table.IndexOfColumn(id)].IsNotNull) descending,
                    table.Name.StartsWith(parent.Name.TrimEnd('s', 'S'), StringComparison.OrdinalIgnoreCase) descending,
                    key.OnDelete == ReferentialAction.Cascade descending,
                    CountAncestors(parent, Get) descending,
                    key.Columns.Min(table.IndexOfColumn)
                select columns).FirstOrDefault([]);
    }

    private static bool IsLookup(Table table) =>
        Array.Exists(s_lookups, end => table.Name.EndsWith(end, StringComparison.OrdinalIgnoreCase));

    // An order has a customer, where a product has at most a category.
    private static int CountAncestors(Table table, Func<long, Table> getTable)
    {
        HashSet<long> found = [table.Id];
        for (Queue<Table> open = new([table]); open.TryDequeue(out Table? next);)
        {
            foreach (Table parent in next.ForeignKeys.Select(key => getTable(key.ReferencedTable)))
            {
                if (!IsLookup(parent) && found.Add(parent.Id))
                    open.Enqueue(parent);
            }
        }

        return found.Count - 1;
    }
}
