using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system table that stores the collations of CREATE COLLATION.</summary>
internal static class CollationTable
{
    public static readonly Table Table = SystemTables.Define(80, "collations", 1, ("id", SqlTypes.Int8), ("schema", SqlTypes.Text),
        ("name", SqlTypes.Text), ("rules", SqlTypes.Text), ("version", SqlTypes.Text));

    public static StoredEntry RowOf(CollationDefinition collation) => SecurityTables.Row(
        Table, Number(collation.Id), Text(collation.Schema), Text(collation.Name), Collation.Store(collation.Rules),
            Text(collation.Version));

    public static CollationDefinition ToCollation(SqlValue[] row) =>
        new(row[0].Integer, row[1].Text, row[2].Text, Collation.Load(row[3])!, row[4].IsNull ? null : row[4].Text);
}
