using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>Reconciles a REPEATABLE READ or SERIALIZABLE snapshot with DDL that committed after it (R44).</summary>
/// <remarks>
/// As in PostgreSQL, a statement sees the current catalog and the snapshot's rows. So a table that was created, truncated or rewritten
/// after the snapshot appears empty, and a newer index is maintained but not read.
/// <para>In PostgreSQL, DDL waits for transactions that have read the table. Here it does not, so a plain SELECT after such a change keeps
/// using the snapshot's catalog, and any other statement that needs the old rows fails with 40001.</para>
/// <para>A change of the primary key rewrites the table here, but not in PostgreSQL, whose snapshot keeps its rows. A statement on such a
/// table fails with 40001, unless the transaction made the change itself and no row had changed since its snapshot.</para>
/// <para>A materialized view shows its new rows after a plain REFRESH, and its old ones after a concurrent one, as in PostgreSQL.</para>
/// </remarks>
internal sealed class SnapshotCatalog(TransactionStore store, Timestamp? ofStatement = null)
{
    private readonly OrderedDictionary<long, Table> _read = [];
    private ReadRelations? _relations;
    private HashSet<long>? _aheadOfSnapshot;        // own storages whose rows were copied from a later state
    private CatalogImage? _first, _committed;
    private (CatalogImage Present, CatalogImage Seen, KeyRange[] Hidden, KeyRange[] Refreshed)? _last;
    private KeyRange[] _hidden = [], _refreshed = [];

    /// <summary>The snapshot's catalog, if the statement uses a newer one and the transaction has run no DDL. Otherwise null.</summary>
    public CatalogImage? Outdated => store.Schema is null && _first?.Version != store.Catalog?.Version ? _first : null;

    /// <summary>
    /// Whether a key belongs to storage that was published after the snapshot. Such keys must be hidden explicitly, because their bulk
    /// writes may be older than the snapshot.
    /// </summary>
    public bool IsHidden(ReadOnlySpan<byte> key) => Contain(_hidden, key);

    /// <summary>Whether a key belongs to a materialized view whose rows are newer than the snapshot, and are read all the same.</summary>
    public bool IsRefreshed(ReadOnlySpan<byte> key) => Contain(_refreshed, key);

    private static bool Contain(KeyRange[] ranges, ReadOnlySpan<byte> key)
    {
        foreach (KeyRange range in ranges)
        {
            if (range.ContainsOfNamespace(key))
                return true;
        }

        return false;
    }

    public async ValueTask<CatalogImage> ChooseAsync(
        CatalogReader catalogs, CatalogImage present, bool onlyReads, CancellationToken cancellationToken)
    {
        Timestamp snapshot = ofStatement ?? store.Snapshot;
        CatalogImage first = _first ??= store.CatalogAt == snapshot && !store.HasChangedCatalog ? present
            : await catalogs.ReadAsync(store.At(snapshot, seesOwnWrites: false), cancellationToken).ConfigureAwait(false);
        _committed = !store.HasChangedCatalog ? present
            : await catalogs.ReadAsync(store.At(store.CatalogAt, seesOwnWrites: false), cancellationToken).ConfigureAwait(false);
        (_hidden, _refreshed) = ([], []);
        if (present.Version == first.Version)
            return present;
        if (onlyReads && FindForQuery(present) is { } earlier)
            return earlier;
        if (_last?.Present != present)
            _last = Compare(first, present);
        (_hidden, _refreshed) = (_last!.Value.Hidden, _last.Value.Refreshed);
        return _last.Value.Seen;
    }

    /// <summary>Returns the snapshot's catalog if a plain SELECT has to use it, because a table that was read has changed.</summary>
    public CatalogImage? FindForQuery(CatalogImage present) =>
        _first is { } first && present.Version != first.Version && store.Schema is null
        && (_relations?.HaveOtherRowsIn(present) == true || _read.Values.Any(table => HasChanged(table.Id, first, present)
            && !(present.FindTable(table.Id) is { } now && CatalogRows.AreEqual(table, now))))
        && store.Tables?.Fences.Exists(written => HasChanged(written.Storage.Table.Id, first, present)) != true
        && _read.Keys.All(id => first.FindTable(id) is not null) ? first.WithPrivilegesOf(present) : null;

    private (CatalogImage, CatalogImage, KeyRange[], KeyRange[]) Compare(CatalogImage first, CatalogImage present)
    {
        List<KeyRange> hidden = [], refreshed = [];
        List<Table> older = [];
        HashSet<TableIndex> unreadable = new(ReferenceEqualityComparer.Instance);
        foreach (Table table in CatalogDifference.OfObjects(first, present).Select(present.FindTable).OfType<Table>()
            .Where(table => store.Schema?.IsPrivate(table) != true))
        {
            Table? old = first.FindTable(table.Id);
            if (old is not null && !WasRewritten(old, table))
                unreadable.UnionWith(table.Indexes.Where(index => !old.Indexes.Any(known => known.StorageId == index.StorageId)));
            else if (old is null || present.FindMaterialized(table.Id) is not { } view)
                hidden.Add(RowSnapshot.RangeOf(table.Storage.TablePrefix).Keys);
            else if (view.RewrittenAs == first.FindView(table.Id)!.RewrittenAs)
                older.Add(old with { Schema = table.Schema, Name = table.Name, Columns = table.Columns });
            else
                refreshed.Add(RowSnapshot.RangeOf(table.Storage.TablePrefix).Keys);
        }

        return (present, unreadable.Count + older.Count == 0 ? present : present.Without(unreadable, older), [.. hidden], [.. refreshed]);
    }

    // A wider integer type needs no new storage here. PostgreSQL rewrites the table for it, so a snapshot must not see a difference.
    private static bool WasRewritten(Table old, Table table) => !ReferenceEquals(old, table) && (old.StorageId != table.StorageId
        || old.Columns.Join(table.Columns, static then => then.Id, static now => now.Id,
            static (then, now) => then.Type.Oid != now.Type.Oid && now.Type.Category == TypeCategory.Numeric).Contains(value: true));

    private static bool HasChanged(long table, CatalogImage first, CatalogImage present) => first.FindTable(table) is { } old
        && (present.FindTable(table) is not { } now || !CatalogRows.AreEqual(old, now));

    private static bool HasOtherKey(Table old, Table table) => old.StorageId != table.StorageId
        && (old.PrimaryKey.Oid != table.PrimaryKey.Oid || old.MoveCount != table.MoveCount);

    /// <summary>Notes that the transaction has copied the latest rows of a table, and keeps writers out of it.</summary>
    public async ValueTask NoteRebuiltAsync(Table old, Table table, CancellationToken cancellationToken)
    {
        if (store.Snapshot.IsZero || !HasOtherKey(old, table))
            return;
        bool isAhead = store.Schema!.IsPrivate(old) ? _aheadOfSnapshot?.Contains(old.StorageId) == true
            : await store.Client.ExportAsync(RowSnapshot.RowsOf(old), store.Snapshot,
                await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false), cancellationToken)
                .AnyAsync(cancellationToken).ConfigureAwait(false);
        if (isAhead)
            (_aheadOfSnapshot ??= []).Add(table.StorageId);
    }

    /// <exception cref="TransactionConflictException">The plan reads a table that was rewritten after this transaction first read
    /// it, or whose primary key has changed since the snapshot.</exception>
    public void NoteRead(IStatementAccess plan)
    {
        foreach (TableLock each in plan.TableLocks)
        {
            if (_first is not null)
                (_relations ??= new ReadRelations(_first)).Note(each.Id, plan.Catalog, store.Schema is null ? plan.Catalog : _committed!);
            if (plan.Catalog.FindTable(each.Id) is not { } table)
                continue;
            RequireRowsKept(table);
            if (store.Schema?.IsPrivate(table) != true && !_read.TryAdd(table.Id, table) && WasRewritten(_read[table.Id], table))
                throw Changed(table);
        }
    }

    /// <exception cref="TransactionConflictException">A rewrite that PostgreSQL does not make hides the snapshot's rows.</exception>
    public void RequireRowsKept(Table table)
    {
        if (store.Schema?.IsPrivate(table) == true ? _aheadOfSnapshot?.Contains(table.StorageId) == true
            : _first?.FindTable(table.Id) is { } old && HasOtherKey(old, table))
        {
            throw new TransactionConflictException(
                $"The primary key or the storage of table \"{table.Name}\" has changed since the transaction's snapshot. "
                + "Nothing was written.");
        }
    }

    /// <returns>The action that forgets the later reads, whose locks PostgreSQL releases.</returns>
    public Action SetSavepoint()
    {
        (ReadRelations? relations, int count) = (_relations?.Copy(), _read.Count);
        return () =>
        {
            _relations = relations?.Copy();
            while (_read.Count > count)
                _read.RemoveAt(_read.Count - 1);
        };
    }

    /// <summary>
    /// Fails a SERIALIZABLE transaction if a table that it read now has other storage, because validation would miss writes to the new
    /// keys.
    /// </summary>
    public async ValueTask RequireReadTablesAsync(CancellationToken cancellationToken)
    {
        Table[] tables =
            [.. _read.Values.Where(table => !SchemaNames.IsTemporary(table.Schema) && !store.Tables!.KeepsWritersOutOf(table.Id))];
        if (tables.Length == 0)
            return;
        Timestamp now = await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        CatalogImage present = await store.Session!.Engine.Catalogs.ReadAsync(store.At(now, seesOwnWrites: false), cancellationToken)
            .ConfigureAwait(false);
        foreach (Table table in tables)
        {
            if (present.FindTable(table.Id) is not { } later || later.StorageId != table.StorageId
                || !table.Indexes.All(index => later.Indexes.Any(kept => kept.StorageId == index.StorageId)))
            {
                throw Changed(table);
            }

            store.Transaction.Rows.ValidateFrom(store.Place(CatalogRows.Of(table).First().Key),
                present.Version == _first?.Version ? store.Snapshot : now, evenUnwritten: true);
        }
    }

    private static TransactionConflictException Changed(Table table) =>
        new($"Table \"{table.Name}\", which the transaction has read, was rewritten or dropped meanwhile. Nothing was written.");
}
