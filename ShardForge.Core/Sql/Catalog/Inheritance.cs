namespace ShardForge.Sql.Catalog;

/// <summary>Navigates between tables and their children (INHERITS), whose columns and checks correspond by name.</summary>
internal static class Inheritance
{
    /// <summary>Returns a table's own children, in the order of their creation.</summary>
    public static IEnumerable<Table> HeirsOf(this CatalogImage catalog, Table table) =>
        table.HasHadHeirs ? catalog.UsersOf(table.Id, catalog.FindTable).Where(each => each.Inherits.Contains(table.Id)) : [];

    /// <summary>Whether a table has a check of this name that its children inherit.</summary>
    public static bool Hands(this Table table, string check) => table.Checks.Any(each => each.Name == check && !each.IsNoInherit);

    /// <summary>Returns a table and its children or partitions, level by level and each once.</summary>
    public static List<Table> FamilyOf(this CatalogImage catalog, Table table)
    {
        List<Table> family = catalog.TreeOf(table);
        for (int i = 0; i < family.Count; i++)
            family.AddRange(catalog.HeirsOf(family[i]).Where(heir => heir.Inherits is [_] || !family.Exists(each => each.Id == heir.Id)));
        return family;
    }

    /// <summary>Returns the definition as which a statement sees a table together with its children. It is never stored.</summary>
    /// <remarks>
    /// It has none of the table's keys, because they do not hold across the children. The columns that only children have are hidden
    /// columns, so that their values have slots, which an update needs.
    /// </remarks>
    public static Table UnionOf(this CatalogImage catalog, Table table)
    {
        List<Table> family = catalog.FamilyOf(table);
        List<Column> columns = [.. table.Columns.Where(static column => !column.IsHidden).Select(column => column with
        {
            IsNotNull = family.TrueForAll(each => each.Columns[column.OrdinalIn(each)].IsNotNull),
        })];
        int id = table.NextPartId;
        foreach (Column own in family.SelectMany(static each => each.Columns).Where(own => !own.IsHidden && OrdinalOf(own, columns) < 0))
            columns.Add(new Column { Id = id++, Name = NameOf(own), Type = own.DeclaredType, Modifier = own.Modifier, IsHidden = true });
        (Column hidden, TableIndex key) = Table.CreateHiddenKey(id);
        return table with { Columns = [.. columns, hidden], Indexes = [key], Checks = [], ForeignKeys = [], IsUnion = true };
    }

    /// <summary>Returns the ordinal of a child's visible column among those of the union, or -1.</summary>
    public static int OrdinalOf(Column own, IEnumerable<Column> union) => union.Index().Where(each => each.Item.IsHidden
        ? each.Item.Name == NameOf(own) && HaveSameType(each.Item, own) && each.Item.Type.Collation == own.Type.Collation
        : each.Item.Name == own.Name).Select(static each => each.Index).FirstOrDefault(-1);

    public static bool HaveSameType(Column left, Column right) =>
        (left.DeclaredType, left.Modifier) == (right.DeclaredType, right.Modifier);

    private static string NameOf(Column own) => $"(child {own.Name})";
}
