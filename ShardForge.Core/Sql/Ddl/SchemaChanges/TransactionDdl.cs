using System.Runtime.InteropServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>The DDL state of a transaction: its job, its private key ranges, and its object ids.</summary>
/// <remarks>
/// A range is private if this transaction allocated its id. No other transaction knows it, so its keys need neither locks nor epochs, and
/// may be written in bulk before the commit.
/// </remarks>
internal sealed class TransactionDdl(IDdlSession session, TransactionStore store, SchemaJob? outerJob = null) : ISchemaWork
{
    private readonly List<byte[]> _private = [];
    private readonly Dictionary<long, List<byte[]>> _privateByStorage = [];
    private readonly List<ChangedRows> _feeds = [];
    private readonly HashSet<long> _rewritten = [];
    private int _keptCount, _drawnCount;
    private TableLoad? _load;

    public IDdlSession Session { get; } = session;

    public SchemaChangeService Service => Session.SchemaChanges;

    public SchemaJob Job { get; } = outerJob ?? new SchemaJob(session.SchemaChanges);

    public CatalogMerge Merge { get; } = new(store, session.Engine.Catalogs);

    /// <summary>The tables whose lock the current statement has downgraded for a copy, with the modes that it must take again.</summary>
    public Dictionary<long, TableLockMode> Lowered { get; } = [];

    public bool HasLetWritersIn { get; set; }

    /// <summary>The tables whose rows the current statement has checked or copied, so that their locks must not be downgraded.</summary>
    public HashSet<long> Checked { get; } = [];

    /// <summary>The position that a savepoint remembers.</summary>
    public object Mark => (_keptCount, _load?.Position ?? default);

    /// <summary>Called before each DDL statement, and before each restart of one.</summary>
    public async ValueTask BeginAsync(CatalogImage catalog, CancellationToken cancellationToken)
    {
        Lowered.Clear();
        Checked.Clear();
        await PrepareIdsAsync(catalog, cancellationToken).ConfigureAwait(false);
        _drawnCount = 0;
    }

    public ValueTask PrepareIdsAsync(CatalogImage catalog, CancellationToken cancellationToken) =>
        Service.ObjectIds.PrepareAsync(catalog.NextId, _drawnCount, cancellationToken);

    public long DrawId(long lowest)
    {
        _drawnCount++;
        return Service.ObjectIds.Take(lowest);
    }

    public void AddPrivate(byte[] prefix)
    {
        _private.Insert(_keptCount++, prefix);
        (CollectionsMarshal.GetValueRefOrAddDefault(_privateByStorage, StorageOf(prefix), out _) ??= []).Add(prefix);
    }

    /// <summary>Notes that a table gets new storage with the same rows, so that replication learns of other writes (R172).</summary>
    public void NoteRewrite(CatalogImage catalog, Table old, bool keepsValues)
    {
        TransactionJournal.NoteRewrite(store, catalog, old);
        TableMarks.Write(store, old, keepsValues ? TableMark.Moved : TableMark.Converted);
        _rewritten.Add(old.Id);
        if (!IsPrivate(old) && store.Transaction.Writes.View.HasAny(RowSnapshot.RowsOf(old).Keys))
            NoteWrite(old);
    }

    public void NoteWrite(Table table)
    {
        if (_rewritten.Contains(table.Id))
            TableMarks.Write(store, table, TableMark.Written);
    }

    private static long StorageOf(ReadOnlySpan<byte> prefix) => KeyEncoding.ReadInteger(ref prefix);

    public bool IsPrivate(Table table) => table.StorageId < 0 && IsPrivate(RowSnapshot.RowsOf(table).Keys.Start.Span);

    /// <summary>Whether a key, or the start key of a range, is in one of the transaction's private ranges.</summary>
    public bool IsPrivate(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables || key.Length == NamespaceKey.HeadBytes
            || !_privateByStorage.TryGetValue(StorageOf(key[NamespaceKey.HeadBytes..]), out List<byte[]>? prefixes))
        {
            return false;
        }

        foreach (byte[] prefix in prefixes)
        {
            if (key[NamespaceKey.HeadBytes..].StartsWith(prefix))
                return true;
        }

        return false;
    }

    /// <summary>
    /// Opens a change feed on a table. It stays open until the transaction ends, because the shards can then validate the table from the
    /// feed's buffer.
    /// </summary>
    public ChangedRows Follow(Table table, Timestamp from)
    {
        _feeds.Add(new ChangedRows(Service.Client, table, from));
        return _feeds[^1];
    }

    /// <summary>Makes pending bulk loads, and their rollbacks, visible to the next statement.</summary>
    public ValueTask SettleAsync(CancellationToken cancellationToken) => _load?.SettleAsync(cancellationToken) ?? default;

    /// <returns>
    /// The loader, or null if other transactions know the table, if it is a partition, if a constraint must read the inserted rows,
    /// or if a cursor has to learn of them.
    /// </returns>
    public ITableLoad? FindLoad(Table table) => IsPrivate(table) && table.Parent == 0
        && !table.ForeignKeys.Any(key => key.ReferencedTable == table.Id)
        && !Array.Exists(store.Rows.Cursors, cursor => cursor.TableId == table.Id)
        && !Array.Exists(table.Storage.SettingsChecks, static check => check.ScansForDuplicates)
        && !table.Indexes.Any(static index => index.IsCheckedAfterwards) ? _load ??= new TableLoad(this, store) : null;

    public ValueTask RebaseAsync(Timestamp before, CancellationToken cancellationToken) => Merge.RebaseAsync(before, cancellationToken);

    /// <summary>Rolls back to a savepoint. Ranges that were allocated after it remain private, but are not published.</summary>
    public void RollBackTo(object? mark, Timestamp snapshot)
    {
        (_keptCount, TableLoad.Mark load) = mark as (int, TableLoad.Mark)? ?? default;
        Merge.NoteRollback();
        _load?.RollBackTo(load, snapshot);
    }

    /// <summary>Finishes the bulk loads and publishes the private ranges. Called just before the commit.</summary>
    public async ValueTask PublishAsync(CancellationToken cancellationToken)
    {
        await SettleAsync(cancellationToken).ConfigureAwait(false);
        foreach (byte[] prefix in _private.Take(_keptCount))
            Job.Publish(store.Transaction, prefix);
    }

    /// <summary>Starts the cleanup after the transaction has committed or rolled back.</summary>
    public void End()
    {
        Service.Client.Context.Background.Track(EndAsync());
        if (store.DroppedKeys.Count > 0)
            Service.Dropped.Wake();
    }

    private async Task EndAsync()
    {
        if (outerJob is null)
            await Job.EndAsync().ConfigureAwait(false);
        foreach (ChangedRows feed in _feeds)
            await feed.DisposeAsync().ConfigureAwait(false);
    }
}
