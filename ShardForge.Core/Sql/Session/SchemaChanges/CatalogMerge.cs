using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Lets a transaction that changes definitions go on while others commit theirs (R43).</summary>
/// <remarks>The transaction's catalog is the committed one with its own rows laid over it. Whenever the committed one has changed, the
/// combination gets a version of its own. Locks keep the two from contradicting each other. In case one was lost, the combination is
/// checked here, and the commit validates each row of the catalog that it writes.</remarks>
internal sealed class CatalogMerge(TransactionStore store, CatalogReader catalogs)
{
    private bool _hasMerged, _isVersionStale;

    /// <summary>A savepoint may have brought back a version that belongs to an earlier committed catalog.</summary>
    public void NoteRollback() => _isVersionStale = _hasMerged;

    /// <summary>Makes the transaction the only one that commits definitions or epochs, from now to its end.</summary>
    public static async ValueTask LockVersionAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        await store.Rows.LockSystemKeyAsync(CatalogRows.VersionKey, cancellationToken).ConfigureAwait(false);
        await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Comes after <see cref="TransactionStore.CatalogAt"/> has moved on from <paramref name="before"/>.</summary>
    /// <exception cref="TransactionConflictException">The other changes contradict those of the transaction.</exception>
    public async ValueTask RebaseAsync(Timestamp before, CancellationToken cancellationToken)
    {
        CatalogImage old = await catalogs.ReadAsync(store.At(before, seesOwnWrites: false), cancellationToken).ConfigureAwait(false);
        CatalogImage present =
            await catalogs.ReadAsync(store.At(store.CatalogAt, seesOwnWrites: false), cancellationToken).ConfigureAwait(false);
        if (present.Version == old.Version && !_isVersionStale)
            return;
        (_hasMerged, _isVersionStale) = (true, false);
        store.Transaction.Writes.TryGet(CatalogRows.VersionKey, out byte[]? own);
        long nextId = Math.Max(present.NextId, SystemTables.Version.Storage.Read(CatalogRows.VersionKey, own!)[2].Integer);
        store.Write(CatalogRows.VersionKey, CatalogRows.OfVersion(store.TakeRowId(), nextId).Value);
        try
        {
            CatalogImage merged = await catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
            if (!IsWhole(merged) || old.Tables.Any(table => HasNewDependents(table, old, present, merged)))
                throw Conflict(cause: null);
        }
        catch (Exception error) when (error is ArgumentException or KeyNotFoundException or CorruptionException)
        {
            // Two objects have one name, or one names another that is gone.
            throw Conflict(error);
        }
    }

    /// <summary>Whether a view or a foreign key has come to rely on a table or a column that this transaction takes away.</summary>
    private static bool HasNewDependents(Table table, CatalogImage old, CatalogImage present, CatalogImage merged) =>
        present.FindTable(table.Id) is { } committed
        && (merged.FindTable(table.Id) is not { } own || committed.Columns.Any(column => !own.Columns.Any(kept => IsSame(kept, column))))
        && DependentsOf(table, present).Except(DependentsOf(table, old)).Any();

    private static bool IsSame(Column left, Column right) => left.Id == right.Id && left.Type.Oid == right.Type.Oid;

    private static IEnumerable<long> DependentsOf(Table table, CatalogImage catalog) => catalog.ReferencesTo(table.Id)
        .Select(static reference => reference.Table.Id)
        .Concat(catalog.Views.Where(view => view.Sources.Contains(table.Id)).Select(static view => view.Id));

    private static bool IsWhole(CatalogImage catalog)
    {
        (string Schema, string Name)[] names =
        [
            .. catalog.Tables.SelectMany(static table => table.Indexes.Where(static index => !index.IsHidden)
                .Select(static index => index.Name).Append(table.Name).Select(name => (table.Schema, name))),
            .. catalog.Views.Where(static view => !view.IsMaterialized).Select(static view => (view.Schema, view.Name)),
            .. catalog.Sequences.Select(static sequence => (sequence.Schema, sequence.Name)),
        ];
        return names.Distinct().Count() == names.Length && Array.TrueForAll(names, name => catalog.HasSchema(name.Schema))
            && catalog.Tables.SelectMany(static table => table.ForeignKeys)
                .All(key => catalog.FindTable(key.ReferencedTable) is { } target && key.TryFindTarget(target) is not null);
    }

    private static TransactionConflictException Conflict(Exception? cause) =>
        new("Another transaction has changed definitions that this one changes or relies on. Nothing was written.", cause);
}
