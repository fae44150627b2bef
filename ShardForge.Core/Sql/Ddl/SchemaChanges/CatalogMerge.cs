using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Merges other transactions' committed DDL into the catalog of a transaction with uncommitted DDL (R43).</summary>
/// <remarks>
/// The transaction's catalog is the committed catalog overlaid with its own writes. Whenever the committed catalog changes, the merged one
/// gets a new version. Locks keep the two sides from conflicting. In case a lock was lost, the merged catalog is also checked here, and the
/// commit validates each catalog row that it writes.
/// </remarks>
internal sealed class CatalogMerge(TransactionStore store, CatalogReader catalogs)
{
    private CatalogImage? _checked;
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
        long nextId = Math.Max(present.NextId, CatalogRows.ReadVersion(own!).NextId);
        store.Write(CatalogRows.VersionKey, CatalogRows.OfVersion(store.TakeRowId(), nextId).Value);
        try
        {
            CatalogImage merged = await catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
            if (!IsConsistent(merged, _checked ?? old)
                || CatalogDifference.OfObjects(old, present).SelectMany(id => TargetsOf(id, present).Except(TargetsOf(id, old)))
                    .Any(table => old.FindTable(table) is not null && LosesColumns(table, present, merged)))
            {
                throw Conflict(cause: null);
            }

            _checked = merged;

            // No lock covers what the body of a function calls, and a table is unusable if one of its index expressions does not bind.
            if (!old.Defined.IsKeptBy(merged.Defined))
                StoredDefinitions.VerifyIndexes(merged);
        }
        catch (Exception error) when (error is ArgumentException or KeyNotFoundException or CorruptionException
            or SqlException { SqlState: ['4', '2', ..] })
        {
            // Two objects have the same name, or an object refers to one that was dropped.
            throw Conflict(error);
        }
    }

    /// <summary>Returns the relations on which a view or a table's foreign keys depend.</summary>
    private static IEnumerable<long> TargetsOf(long id, CatalogImage catalog) =>
        [.. catalog.FindView(id)?.Sources ?? [], .. catalog.FindTable(id)?.ForeignKeys.Select(static key => key.ReferencedTable) ?? []];

    /// <summary>Whether this transaction drops a table, or drops or changes one of its columns.</summary>
    private static bool LosesColumns(long table, CatalogImage present, CatalogImage merged) => present.FindTable(table) is { } committed
        && (merged.FindTable(table) is not { } own || committed.Columns.Any(column => !own.Columns.Any(kept => IsSame(kept, column))));

    private static bool IsSame(Column left, Column right) => left.Id == right.Id && left.Type.Oid == right.Type.Oid;

    /// <summary>Checks the objects in which a catalog differs from one that is known to be consistent.</summary>
    private static bool IsConsistent(CatalogImage catalog, CatalogImage known) =>
        CatalogDifference.OfObjects(known, catalog).All(id => IsConsistent(id, catalog, known))
        && (catalog.Contents.Schemas == known.Contents.Schemas
            || known.Contents.Schemas.Keys.All(schema => catalog.HasSchema(schema) || !catalog.Links.In(schema).Any()));

    private static bool IsConsistent(long id, CatalogImage catalog, CatalogImage known)
    {
        Table? table = catalog.FindTable(id);
        bool losesKeys = known.FindTable(id)?.Indexes
            .Any(old => old.IsKey && table?.Indexes.Any(kept => kept.IsKey && kept.Columns.SequenceEqual(old.Columns)) != true) == true;
        return NamesOf(id, catalog).All(name => catalog.HasSchema(name.Schema)
                && catalog.Links.Named(name.Schema, name.Name).Sum(other => NamesOf(other, catalog).Count(each => each == name)) == 1)
            && (table is not { Parent: not 0 } || catalog.FindTable(table.Parent) is not null)
            && (table?.Inherits ?? []).All(parent => catalog.FindTable(parent) is not null)
            && (catalog.Defined.Find(Oids.Of(id)) is not { Schema: not SystemRelation.PgCatalog } defined || catalog.HasSchema(defined.Schema))
            && (table?.ForeignKeys ?? []).Concat(losesKeys ? catalog.ReferencesTo(id).Select(static reference => reference.Key) : [])
                .All(key => catalog.FindTable(key.ReferencedTable) is { } target && key.TryFindTarget(target) is not null);
    }

    private static IEnumerable<(string Schema, string Name)> NamesOf(long id, CatalogImage catalog) => catalog.FindTable(id) is { } table
        ? table.Indexes.Where(static index => !index.IsHidden).Select(static index => index.Name).Append(table.Name)
            .Select(name => (table.Schema, name))
        : catalog.FindView(id) is { } view ? [(view.Schema, view.Name)]
        : catalog.FindSequence(id) is { } sequence ? [(sequence.Schema, sequence.Name)] : [];

    private static TransactionConflictException Conflict(Exception? cause) =>
        new("Another transaction has changed schema objects that this one changes or depends on. Nothing was written.", cause);
}
