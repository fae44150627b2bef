using ShardForge.Replication;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A row that is in the way of another: it has the same value in a unique index.</summary>
internal readonly record struct RowConflict(TableIndex Index, byte[] RowKey);

/// <summary>Writes rows of one table for one statement, with their entries in indexes.</summary>
/// <remarks>Rows are never written blindly (R46): what their keys hold is read first, many at a time, and kept up to date with what the
/// statement itself writes. So each row is checked against
/// those before it, one after the other, as PostgreSQL does.</remarks>
internal sealed class TableWriter(Table table, StatementRun run)
{
    private readonly TableIndex[] _unique = table.Storage.UniqueIndexes;

    /// <summary>Nothing is looked at after its first write.</summary>
    public bool IsOfOneRow { get; init; }

    private Dictionary<byte[], byte[]?> Known => field ??= new(KeyComparer.Instance);

    private TableStorage Storage => table.Storage;

    private bool HasOnlyHiddenKey => _unique.Length == 0 && table.Columns[Storage.LayoutOf(table.PrimaryKey).Ordinals[0]].IsHidden;

    /// <summary>Reads, and locks where that is wanted, every key that the rows will need.</summary>
    /// <remarks><paramref name="failsOnConflict"/>: the statement fails where one of the keys is taken. <paramref name="keys"/>: of
    /// the rows, where the caller has them.</remarks>
    public ValueTask PrepareAsync(IReadOnlyList<SqlValue[]> rows, bool failsOnConflict = false, byte[][]? keys = null)
    {
        List<ReadOnlyMemory<byte>> asked = new(rows.Count);
        Known.EnsureCapacity(rows.Count);
        for (int i = 0; i < rows.Count; i++)
        {
            Ask(asked, keys?[i] ?? Storage.KeyOf(rows[i]));
            foreach (TableIndex index in _unique)
                Ask(asked, EntryOf(index, rows[i])?.Key);
        }

        return ReadAsync(asked, failsOnConflict);
    }

    /// <summary>The same for rows that take the places of others: only keys that change need a look.</summary>
    public ValueTask PrepareChangesAsync(IReadOnlyList<SqlValue[]> olds, IReadOnlyList<SqlValue[]> rows)
    {
        List<ReadOnlyMemory<byte>> asked = [];
        for (int i = 0; i < rows.Count; i++)
        {
            if (Storage.KeyOf(rows[i]) is var key && !IsSame(key, Storage.KeyOf(olds[i])))
                Ask(asked, key);
            foreach (TableIndex index in _unique)
            {
                StoredEntry? before = EntryOf(index, olds[i]), after = EntryOf(index, rows[i]);
                if (IsSame(before?.Key, after?.Key) && IsSame(before?.Value, after?.Value))
                    continue;
                Ask(asked, after?.Key);
                if (run.Store.LocksRows)
                    Ask(asked, before?.Key);
            }
        }

        return ReadAsync(asked);
    }

    /// <summary>Locks the unique entries that rows give up, so that whoever wants their values waits for the outcome (R52).</summary>
    public ValueTask PrepareDeletesAsync(IReadOnlyList<SqlValue[]> rows)
    {
        List<ReadOnlyMemory<byte>> asked = [];
        foreach (TableIndex index in run.Store.LocksRows ? _unique : [])
        {
            foreach (SqlValue[] row in rows)
                Ask(asked, EntryOf(index, row)?.Key);
        }

        return ReadAsync(asked);
    }

    private void Ask(List<ReadOnlyMemory<byte>> asked, byte[]? key)
    {
        if (key is not null && Known.TryAdd(key, null))
            asked.Add(key);
    }

    private async ValueTask ReadAsync(List<ReadOnlyMemory<byte>> asked, bool failsOnConflict = false)
    {
        if (asked.Count == 0)
            return;
        byte[]?[] values = !failsOnConflict ? await run.Store.GetToWriteAsync(asked, run.Cancellation).ConfigureAwait(false)
            : HasOnlyHiddenKey ? await run.Store.GetUncontendedAsync(asked, run.Cancellation).ConfigureAwait(false)
            : await run.Store.GetToInsertAsync(asked, run.Cancellation).ConfigureAwait(false);
        if (Storage.OutdatedUniqueIndexes.Length > 0)
            await OutdatedEntries.CompleteAsync(table, asked, values, run).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i] is not null)
                Known[asked[i].ToArray()] = values[i];
        }
    }

    /// <summary>The row is prepared, unless it has the keys of the row in whose place it comes.</summary>
    /// <param name="key">Of the row.</param>
    /// <param name="row">To be written.</param>
    /// <param name="ownKey">Of the row in whose place it comes; null: it is new.</param>
    /// <param name="among">The indexes to look in; null: all unique ones.</param>
    public RowConflict? FindConflict(byte[] key, SqlValue[] row, byte[]? ownKey, IReadOnlyList<TableIndex>? among = null)
    {
        if (among?.Contains(table.PrimaryKey) != false && !IsSame(key, ownKey) && Known[key] is not null)
            return new RowConflict(table.PrimaryKey, key);
        foreach (TableIndex index in _unique)
        {
            if (among?.Contains(index) == false || EntryOf(index, row) is not { } entry
                || Known.GetValueOrDefault(entry.Key) is not { } value)
                continue;

            // An entry with a NULL has the primary key in its key: it is there because that row is, and is no duplicate itself.
            if (!index.IsNullsNotDistinct && HasNull(index, row))
                continue;
            byte[] other = Storage.RowKeyOf(index, entry.Key, value);
            if (!IsSame(other, ownKey))
                return new RowConflict(index, other);
        }

        return null;
    }

    // An index expression is evaluated without a session, so it learns of a cancellation only through the scope.
    private StoredEntry? EntryOf(TableIndex index, SqlValue[] row)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
        return Storage.EntryOf(index, row);
    }

    private (byte[]? Gone, StoredEntry? Written) ChangeOf(TableIndex index, SqlValue[] old, SqlValue[] row)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
        return Storage.ChangeOf(index, old, row);
    }

    private bool HasNull(TableIndex index, SqlValue[] row) =>
        Enumerable.Range(0, index.Columns.Count).Any(i => Storage.LayoutOf(index).ValueOf(i, row).IsNull);

    private static bool IsSame(byte[]? key, byte[]? other) => key is not null && other is not null && key.AsSpan().SequenceEqual(other);

    /// <summary>The row that is in the way, as it is now.</summary>
    public async ValueTask<(byte[] Value, SqlValue[] Row)> ReadRowAsync(byte[] key)
    {
        if (!Known.TryGetValue(key, out byte[]? value))
        {
            await ReadAsync([key]).ConfigureAwait(false);
            value = Known.GetValueOrDefault(key);
        }

        return value is null
            ? throw new CorruptionException($"table {table.Schema}.{table.Name}", 0,
                "an entry of a unique index names a row that is not there.")
            : (value, Storage.Read(key, value));
    }

    /// <exception cref="StatementOutdatedException">The row that is in the way is not what it is in the snapshot.</exception>
    public async ValueTask RequireUnchangedAsync(byte[] key)
    {
        (byte[] newest, _) = await ReadRowAsync(key).ConfigureAwait(false);
        if (!IsSame(newest, (await run.Store.GetManyAsync([key], run.Cancellation).ConfigureAwait(false))[0]))
            throw new StatementOutdatedException();
    }

    public SqlException Duplicate(TableIndex index, SqlValue[] row) => DuplicateKey.OfNewRow(table, index, row, run.Context);

    // ---- writes

    private void PutRow(byte[] key, byte[]? value)
    {
        run.Store.NoteChange(table, key);
        Put(key, value);
    }

    public void Insert(byte[] key, SqlValue[] row)
    {
        run.References?.NoteInsert(table, row);
        PutRow(key, Storage.ValueOf(row, run.TransactionId));
        for (int i = 0; i < table.Indexes.Count; i++)
        {
            if (!table.Indexes[i].IsPrimary && EntryOf(table.Indexes[i], row) is { } entry)
                Put(entry);
        }
    }

    public void Delete(byte[] key, SqlValue[] row)
    {
        run.References?.NoteDelete(table, row, run.Store);
        PutRow(key, null);
        foreach (TableIndex index in table.Indexes)
        {
            if (!index.IsPrimary && EntryOf(index, row) is { } entry)
                Put(entry.Key, null);
        }
    }

    /// <summary>The new row is prepared. Entries that stay as they are are left alone.</summary>
    /// <exception cref="SqlException">23505.</exception>
    public void Update(byte[] oldKey, SqlValue[] old, SqlValue[] row)
    {
        byte[] key = Storage.KeyOf(row);
        if (FindConflict(key, row, oldKey) is { } conflict)
            throw Duplicate(conflict.Index, row);
        if (!IsSame(key, oldKey))
            PutRow(oldKey, null);
        UpdateInPlace(key, old, row);
    }

    /// <summary><paramref name="key"/>: of the new row.</summary>
    public void UpdateInPlace(byte[] key, SqlValue[] old, SqlValue[] row)
    {
        run.References?.NoteUpdate(table, old, row, run.Store);
        PutRow(key, Storage.ValueOf(row, run.TransactionId));
        foreach (TableIndex index in table.Indexes)
        {
            if (index.IsPrimary)
                continue;
            (byte[]? gone, StoredEntry? written) = ChangeOf(index, old, row);
            if (gone is not null)
                Put(gone, null);
            if (written is { } entry)
                Put(entry);
        }
    }

    private void Put(StoredEntry entry) => Put(entry.Key, entry.Value);

    private void Put(byte[] key, byte[]? value)
    {
        run.Store.Put(key, value);
        if (!IsOfOneRow)
            Known[key] = value;
    }
}
