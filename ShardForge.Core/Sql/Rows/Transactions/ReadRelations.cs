using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>Remembers which tables were behind the names that a transaction with one snapshot has read.</summary>
/// <remarks>
/// Another session may detach a partition, redefine a view, or rename a copy into place. The snapshot sees no rows in the copy, so
/// an UPDATE would skip rows that the transaction has read. In PostgreSQL, that DDL would have waited.
/// <para>Only committed catalogs are compared, so the transaction's own DDL does not count.</para>
/// </remarks>
internal sealed class ReadRelations(CatalogImage first)
{
    private ImmutableDictionary<(string Schema, string Name), (long Id, CatalogImage Catalog)> _read = [];

    /// <summary>Whether a relation of the snapshot's catalog that was read has changed in this way.</summary>
    public bool HaveOtherRowsIn(CatalogImage present) =>
        _read.Values.Any(read => HasOtherRows(read.Id, read.Catalog, present) && NameOf(read.Id, first) is not null);

    /// <summary>Notes a relation that a statement has found in <paramref name="seen"/>, which has the transaction's own DDL.</summary>
    /// <exception cref="TransactionConflictException">The relation's name no longer reaches the rows that it did.</exception>
    public void Note(long id, CatalogImage seen, CatalogImage committed)
    {
        if (NameOf(id, seen) is not { } name || SchemaNames.IsTemporary(name.Schema))
            return;
        if (_read.TryGetValue(name, out (long Id, CatalogImage Catalog) read)
            && (read.Id == id ? HasOtherRows(id, read.Catalog, committed) : NameOf(read.Id, read.Catalog) != NameOf(read.Id, committed)))
        {
            throw new TransactionConflictException(
                $"\"{name.Name}\", which the transaction has read, was replaced or lost a table meanwhile. Nothing was written.");
        }

        if (read.Id != id && NameOf(id, committed) is not null)
            _read = _read.SetItem(name, (id, committed));
    }

    public ReadRelations Copy() => new(first) { _read = _read };

    private static (string Schema, string Name)? NameOf(long id, CatalogImage catalog) =>
        catalog.FindTable(id) is { } table ? (table.Schema, table.Name)
        : catalog.FindView(id) is { } view ? (view.Schema, view.Name) : null;

    private static bool HasParentsOf(Table old, Table? table) =>
        table is not null && table.Parent == old.Parent && old.Inherits.All(table.Inherits.Contains);

    private bool HasOtherRows(long id, CatalogImage then, CatalogImage present) =>
        then.Version != present.Version && (then.FindTable(id) is { } table
            ? then.FamilyOf(table).Any(each => each.Id != id && !SchemaNames.IsTemporary(each.Schema)
                && HasParentsOf(each, first.FindTable(each.Id)) && !HasParentsOf(each, present.FindTable(each.Id)) && WouldBeLocked(each))
            : !AreSame(then.FindView(id)!, present.FindView(id)));

    // In PostgreSQL, DDL that removes a partition waits for the readers of its parent too.
    private bool WouldBeLocked(Table lost) => _read.Values.Any(read => (read.Id == lost.Id || read.Id == lost.Parent)
        && HasParentsOf(lost, read.Catalog.FindTable(lost.Id)));

    private static bool AreSame(View old, View? view) => view is not null && view.Sources.SequenceEqual(old.Sources)
        && view.Revision == old.Revision && (old.Revision > 0 || view.Text == old.Text);
}
