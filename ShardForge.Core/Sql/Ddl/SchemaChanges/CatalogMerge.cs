using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Merges other transactions' committed DDL into the catalog of a transaction with uncommitted DDL (R43).</summary>
/// <remarks>
/// The transaction's catalog is the committed catalog overlaid with its own writes. Whenever the committed catalog changes, the merged one
/// gets a new version. Locks keep the two sides from conflicting. In case a lock was lost, the merged catalog is also checked here, and the
/// commit validates each catalog row that it writes.
/// </remarks>
internal sealed class CatalogMerge(TransactionStore store, CatalogReader catalogs)
{
    private bool _hasMerged, _isVersionStale;

    /// <summary>Notes a rollback to a savepoint, which may have restored a version that belongs to an earlier committed catalog.</summary>
    public void NoteRollback() => _isVersionStale = _hasMerged;

    /// <summary>Locks the catalog's version row, so that no other transaction commits DDL or a new epoch until this one ends.</summary>
    public static async ValueTask LockVersionAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        await store.Rows.LockSystemKeyAsync(CatalogRows.VersionKey, cancellationToken).ConfigureAwait(false);
        await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Merges the changes between <paramref name="before"/> and the new <see cref="TransactionStore.CatalogAt"/>.</summary>
    /// <exception cref="TransactionConflictException">The committed changes conflict with those of this transaction.</exception>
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
            if (!IsConsistent(merged) || old.Tables.Any(table => HasNewDependents(table, old, present, merged)))
                throw Conflict(cause: null);

            // No lock covers what the body of a function calls, and a table is unusable if one of its index expressions does not bind.
            if (!old.Defined.IsKeptBy(merged.Defined))
                StoredTexts.VerifyIndexes(merged);
        }
        catch (Exception error) when (error is ArgumentException or KeyNotFoundException or CorruptionException
            or SqlException { SqlState: ['4', '2', ..] })
        {
            // Two objects have the same name, or an object refers to one that was dropped.
            throw Conflict(error);
        }
    }

    /// <summary>
    /// Whether a new view or foreign key depends on a table from which this transaction drops or changes a column, or which it drops.
    /// </summary>
    private static bool HasNewDependents(Table table, CatalogImage old, CatalogImage present, CatalogImage merged) =>
        present.FindTable(table.Id) is { } committed
        && (merged.FindTable(table.Id) is not { } own || committed.Columns.Any(column => !own.Columns.Any(kept => IsSame(kept, column))))
        && DependentsOf(table, present).Except(DependentsOf(table, old)).Any();

    private static bool IsSame(Column left, Column right) => left.Id == right.Id && left.Type.Oid == right.Type.Oid;

    private static IEnumerable<long> DependentsOf(Table table, CatalogImage catalog) => catalog.ReferencesTo(table.Id)
        .Select(static reference => reference.Table.Id)
        .Concat(catalog.Views.Where(view => view.Sources.Contains(table.Id)).Select(static view => view.Id));

    private static bool IsConsistent(CatalogImage catalog)
    {
        (string Schema, string Name)[] names =
        [
            .. catalog.Tables.SelectMany(static table => table.Indexes.Where(static index => !index.IsHidden)
                .Select(static index => index.Name).Append(table.Name).Select(name => (table.Schema, name))),
            .. catalog.Views.Where(static view => !view.IsMaterialized).Select(static view => (view.Schema, view.Name)),
            .. catalog.Sequences.Select(static sequence => (sequence.Schema, sequence.Name)),
        ];
        return names.Distinct().Count() == names.Length && Array.TrueForAll(names, name => catalog.HasSchema(name.Schema))
            && catalog.Defined.All.All(defined => catalog.HasSchema(defined.Schema))
            && catalog.Tables.SelectMany(static table => table.ForeignKeys)
                .All(key => catalog.FindTable(key.ReferencedTable) is { } target && key.TryFindTarget(target) is not null);
    }

    private static TransactionConflictException Conflict(Exception? cause) =>
        new("Another transaction has changed schema objects that this one changes or depends on. Nothing was written.", cause);
}
