using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Indexes built by an attempt that then failed with a conflict. The retry reuses them and only has to catch up.</summary>
/// <remarks>
/// <paramref name="Wanted"/> is the definition before key ranges were allocated, and <paramref name="Table"/> the one with them. The
/// indexes are complete as of <paramref name="At"/>.
/// </remarks>
internal sealed record FilledIndexes(Table Wanted, Table Table, Timestamp At)
{
    public bool AreFor(Table table) => CatalogRows.AreEqual(table, Wanted);
}
