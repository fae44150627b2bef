using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Catalog;

/// <summary>How a table is divided into partitions. The values are the letters of <c>pg_partitioned_table.partstrat</c>.</summary>
internal enum PartitionStrategy
{
    None = 0,
    Hash = 'h',
    List = 'l',
    Range = 'r',
}

/// <summary>
/// A value in the bound of a partition. <paramref name="Infinity"/> is -1 for MINVALUE and 1 for MAXVALUE. Otherwise it is 0, and
/// <paramref name="Stored"/> has the value as a row stores it, so that it survives a new name for an enum's label. Null is NULL.
/// </summary>
internal sealed record BoundDatum(int Infinity, byte[]? Stored);

/// <summary>Navigates between partitioned tables and their partitions, whose columns correspond by name.</summary>
internal static class Partitioning
{
    /// <summary>Returns a table's own partitions, in the order of their creation.</summary>
    public static IEnumerable<Table> PartitionsOf(this CatalogImage catalog, Table table) =>
        table.IsPartitioned ? catalog.UsersOf(table.Id, catalog.FindTable).Where(each => each.Parent == table.Id) : [];

    /// <summary>Returns a table and its partitions, level by level.</summary>
    public static List<Table> TreeOf(this CatalogImage catalog, Table table)
    {
        List<Table> tree = [table];
        for (int i = 0; i < tree.Count; i++)
            tree.AddRange(catalog.PartitionsOf(tree[i]));
        return tree;
    }

    /// <summary>Returns a table, its parent, and so on up to the root.</summary>
    public static IEnumerable<Table> LineOf(this CatalogImage catalog, Table table)
    {
        for (Table? each = table; each is not null; each = each.Parent == 0 ? null : catalog.FindTable(each.Parent))
            yield return each;
    }

    /// <summary>Returns a table's column with the identity that it has from a partitioned table above it, as in PostgreSQL 17.</summary>
    public static Column WithIdentity(this CatalogImage catalog, Table table, Column column) =>
        table.Parent != 0 && column is { Default: null, SequenceId: null } && catalog.LineOf(table).SelectMany(static each => each.Columns)
            .FirstOrDefault(each => each.Identity != IdentityKind.None && each.Name == column.Name) is { } above
            ? column with { Identity = above.Identity, SequenceId = above.SequenceId } : column;

    /// <summary>Returns the ordinal in <paramref name="other"/> of a column of one of its ancestors or partitions.</summary>
    public static int OrdinalIn(this Column column, Table other) =>
        other.FindColumn(column.Name) is >= 0 and int ordinal && KeepsValues(column.Type, other.Columns[ordinal].Type) ? ordinal
        : throw SqlException.NotSupported($"Using table \"{other.Name}\" while its column \"{column.Name}\" is being altered");

    private static bool KeepsValues(SqlType left, SqlType right) =>
        left == right || (left.Format is IntegerFormat && right.Format is IntegerFormat);

    public static int[] IdsIn(this IEnumerable<int> ids, Table own, Table other) =>
        [.. ids.Select(id => other.Columns[other.FindColumn(own.Columns[own.IndexOfColumn(id)].Name)].Id)];

    /// <summary>Returns a foreign key with the column ids of a partition of the table that it references.</summary>
    public static ForeignKey ToPartition(this ForeignKey key, CatalogImage catalog, Table target) => key.ReferencedTable == target.Id ? key
        : key with { ReferencedColumns = key.ReferencedColumns.IdsIn(catalog.GetTable(key.ReferencedTable), target) };
}
