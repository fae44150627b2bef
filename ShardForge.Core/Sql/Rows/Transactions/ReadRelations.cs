using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>Remembers which tables were behind the names that a transaction with one snapshot has read.</summary>
/// <remarks>
/// Another session may detach a partition, point a view at a copy, or rename a copy into place. The snapshot sees no rows in the copy, so
/// an UPDATE would skip rows that the transaction has read. In PostgreSQL, that DDL would have waited.
/// </remarks>
internal sealed class ReadRelations(TransactionStore store, CatalogImage first)
{
    private readonly Dictionary<(string Schema, string Name), (long Id, CatalogImage Catalog)> _read = [];

    public bool HaveOtherRowsIn(CatalogImage present) => _read.Values.Any(read => HasLostSource(read.Id, read.Catalog, present));

    /// <exception cref="TransactionConflictException">The relation's name no longer reaches the rows that it did.</exception>
    public void Note(long id, CatalogImage present)
    {
        if (NameOf(id, present) is not { } name || SchemaNames.IsTemporary(name.Schema))
            return;
        if (!_read.TryGetValue(name, out (long Id, CatalogImage Catalog) read))
        {
            if (NameOf(id, first) == name && !IsOwn(id))
                _read[name] = (id, present);
        }
        else if (read.Id == id ? HasLostSource(id, read.Catalog, present) : !IsOwn(read.Id) && !MayHaveMoved(read.Id))
        {
            throw new TransactionConflictException(
                $"\"{name.Name}\", which the transaction has read, was replaced or lost a table meanwhile. Nothing was written.");
        }

        // Renaming a schema does not lock its tables.
        bool MayHaveMoved(long old) => store.Schema is not null && NameOf(old, present) is { } now && now.Schema != name.Schema;
    }

    private static (string Schema, string Name)? NameOf(long id, CatalogImage catalog) =>
        catalog.FindTable(id) is { } table ? (table.Schema, table.Name)
        : catalog.FindView(id) is { } view ? (view.Schema, view.Name) : null;

    private static bool HasParentsOf(Table old, Table? table) =>
        table is not null && table.Parent == old.Parent && old.Inherits.All(table.Inherits.Contains);

    /// <summary>Whether the transaction's own DDL may have changed a relation.</summary>
    private bool IsOwn(long id) => store.Schema is not null && store.Tables!.KeepsWritersOutOf(id);

    // The transaction need not have read that partition itself.
    private bool HasLostSource(long id, CatalogImage then, CatalogImage present) =>
        then.Version != present.Version && (then.FindTable(id) is { } table
            ? then.FamilyOf(table).Any(each => each.Id != id && !SchemaNames.IsTemporary(each.Schema) && !IsOwn(each.Id)
                && HasParentsOf(each, first.FindTable(each.Id)) && !HasParentsOf(each, present.FindTable(each.Id)))
            : !IsOwn(id) && then.FindView(id)!.Sources.Except(present.FindView(id)?.Sources ?? []).Any());
}
