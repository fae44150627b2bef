using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Indexes that were filled by an attempt which then met a conflict. The next attempt only has to catch up.</summary>
/// <remarks><paramref name="Wanted"/>: the definition before ranges were drawn for it. <paramref name="Table"/>: with them.
/// <paramref name="At"/>: they have the entries of this moment.</remarks>
internal sealed record FilledIndexes(Table Wanted, Table Table, Timestamp At)
{
    public bool AreFor(Table table) => CatalogRows.AreEqual(table, Wanted);
}
