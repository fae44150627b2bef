using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>
/// An existing row with the same value as a new row in a unique index. <paramref name="Key"/> is the key of the conflicting entry.
/// </summary>
internal readonly record struct RowConflict(TableIndex Index, byte[] Key, byte[] RowKey);

/// <summary>Enforces the primary key and the unique indexes for one batch of rows that is about to be written.</summary>
/// <remarks>
/// Rows are never written blindly (R46). Their keys are first locked and read in bulk, and the results are updated with the batch's own
/// writes. Each row is therefore checked against the rows before it, as in PostgreSQL. A row's own key is always locked before its index
/// entries, which follow in the order of the indexes.
/// </remarks>
internal sealed class UniqueKeys(Table table, IWriteRun run, ITableLoad? load = null)
{
    // A thread keeps the collections of a batch up to this size.
    private const int SpareKeysMax = 4_096;

    private KnownKeys _known = Spare<KnownKeys>.Take();

    private sealed class KnownKeys() : Dictionary<byte[], RowLockResult>(KeyComparer.Instance);

    private TableStorage Storage => table.Storage;

    /// <summary>The indexes without recorded settings, as this writer would compute them. They have no entries.</summary>
    private IndexLayout[] OfWriter => field ??= Storage.SettingsChecks.Length == 0 ? [] : [.. Storage.SettingsChecks
        .Where(static check => check.ScansForDuplicates).Select(check => check.FindLayoutOf(run.Context)).OfType<IndexLayout>()];

    private TableIndex[] Indexes => field ??=
        OfWriter.Length == 0 ? Storage.UniqueIndexes : [.. OfWriter.Select(static layout => layout.Index), .. Storage.UniqueIndexes];

    public bool IsKnown(byte[] key) => _known.ContainsKey(key);

    public RowLockResult this[byte[] key] => _known[key];

    /// <summary>Forgets all results but these, which hold until their keys are read again.</summary>
    public void ResetTo(Dictionary<byte[], RowLockResult> results)
    {
        _known.Clear();
        foreach ((byte[] key, RowLockResult result) in results)
            _known.Add(key, result);
    }

    /// <summary>Ends the use of this object, and leaves its memory to the next batch.</summary>
    public void End()
    {
        (KnownKeys known, _known) = (_known, null!);
        known.Clear();
        if (known.Capacity <= SpareKeysMax)
            Spare<KnownKeys>.Return(known);
    }

    public void NoteWritten(byte[] key, byte[]? value) =>
        _known[key] = new RowLockResult(value is null ? RowLockOutcome.Absent : RowLockOutcome.Present, value);

    // An index expression is evaluated without a session, so it learns of a cancellation only through the scope.
    public StoredEntry? EntryOf(TableIndex index, SqlValue[] row)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
        return LayoutOf(index).EntryOf(row);
    }

    private IndexLayout LayoutOf(TableIndex index)
    {
        foreach (IndexLayout layout in OfWriter)
        {
            if (ReferenceEquals(layout.Index, index))
                return layout;
        }

        return Storage.LayoutOf(index);
    }

    /// <summary>Notes a written row's keys in <see cref="OfWriter"/>. Their tombstones make writers that skip locks conflict.</summary>
    public void NoteWriterKeys(SqlValue[]? old, SqlValue[] row)
    {
        foreach (IndexLayout layout in OfWriter)
        {
            if (old is not null && EntryOf(layout.Index, old) is { } given)
                NoteWritten(given.Key, value: null);
            if (EntryOf(layout.Index, row) is not { } taken)
                continue;
            NoteWritten(taken.Key, taken.Value);
            run.Transaction.Write(taken.Key, value: null);
        }
    }

    /// <inheritdoc cref="KeySettingsCheck.Run"/>
    public void CheckSettings(SqlValue[] row, SqlValue[]? old)
    {
        foreach (KeySettingsCheck check in Storage.SettingsChecks)
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
            check.Run(row, old, run.Context);
        }
    }

    public KeyToLock ToLock(byte[] key, RowLockKeep keep, LockWait wait = LockWait.Wait) =>
        new(table, new RowLockItem(key, RowLockLevel.Writer, keep), wait);

    /// <summary>Returns the unique keys that a new row takes. A hidden primary key is never generated twice, so it needs no lock.</summary>
    /// <remarks><paramref name="among"/> has the indexes to consider, or is null for all unique indexes.</remarks>
    public IEnumerable<byte[]> KeysOfNew(byte[] key, SqlValue[] row, IReadOnlyList<TableIndex>? among = null)
    {
        for (int next = -1; NextKeyOfNew(key, row, among, ref next) is { } each;)
            yield return each;
    }

    // `next` is the position in Indexes at which to go on, or -1 for the primary key.
    private byte[]? NextKeyOfNew(byte[] key, SqlValue[] row, IReadOnlyList<TableIndex>? among, ref int next)
    {
        if (next < 0)
        {
            next = 0;
            CheckSettings(row, old: null);
            if (!table.PrimaryKey.IsHidden && among?.Contains(table.PrimaryKey) != false)
                return key;
        }

        while (next < Indexes.Length)
        {
            TableIndex index = Indexes[next++];
            if (IsAmong(index, among) && EntryOf(index, row) is { } entry)
                return entry.Key;
        }

        return null;
    }

    /// <summary>
    /// Returns the unique keys that a changed row takes or gives up. A key that is given up is locked too, so that another writer of that
    /// value waits for the outcome.
    /// </summary>
    public IEnumerable<KeyToLock> KeysOfChange(byte[] oldKey, SqlValue[] old, SqlValue[]? row)
    {
        if (row is not null && Storage.KeyOf(row) is var key && !IsSame(key, oldKey))
            yield return ToLock(key, RowLockKeep.IfAbsent);
        foreach (TableIndex index in Indexes)
        {
            StoredEntry? before = EntryOf(index, old), after = row is null ? null : EntryOf(index, row);
            if (IsSame(before?.Key, after?.Key) && IsSame(before?.Value, after?.Value))
                continue;
            if (before is { } given)
                yield return ToLock(given.Key, RowLockKeep.Always);
            if (after is { } taken && !IsSame(before?.Key, taken.Key))
                yield return ToLock(taken.Key, RowLockKeep.IfAbsent);
        }
    }

    /// <summary>Locks and reads keys. A key stays unknown if it is blocked and skipped, or if it comes after a duplicate.</summary>
    public ValueTask<RowLockResult[]> LockAsync(IEnumerable<KeyToLock> wanted, bool stopsAtDuplicate)
    {
        List<KeyToLock> keys = Spare<List<KeyToLock>>.Take();
        keys.AddRange(wanted);
        if (keys.Exists(each => each.Item.Keep != keys[0].Item.Keep))
        {
            // If one row takes a key that another row gives up, the lock must be kept whether or not the key exists.
            Dictionary<byte[], int> places = new(keys.Count, KeyComparer.Instance);
            for (int i = 0; i < keys.Count; i++)
            {
                if (!places.TryAdd(keys[i].Item.Key, i) && keys[i].Item.Keep != keys[places[keys[i].Item.Key]].Item.Keep)
                    keys[i] = keys[places[keys[i].Item.Key]] = ToLock(keys[i].Item.Key, RowLockKeep.Always);
            }
        }

        return LockListedAsync(keys, stopsAtDuplicate);
    }

    /// <summary>Lists the <see cref="KeysOfNew"/> of the rows from a position on, up to the first key that cannot be computed.</summary>
    /// <remarks>That error is only returned, because an earlier row may still wait or fail.</remarks>
    public List<KeyToLock> ListNew(List<NewRow> rows, int first, out (int Row, ExceptionDispatchInfo Error)? failure)
    {
        List<KeyToLock> keys = Spare<List<KeyToLock>>.Take();
        keys.EnsureCapacity((rows.Count - first) * (Indexes.Length + (table.PrimaryKey.IsHidden ? 0 : 1)));
        failure = null;
        for (int at = first; at < rows.Count && failure is null; at++)
        {
            try
            {
                for (int next = -1; NextKeyOfNew(rows[at].Key, rows[at].Values, among: null, ref next) is { } key;)
                    keys.Add(ToLock(key, RowLockKeep.IfAbsent));
            }
            catch (SqlException error)
            {
                failure = (at, ExceptionDispatchInfo.Capture(error));
            }
        }

        return keys;
    }

    /// <summary>Like <see cref="LockAsync"/> for the keys of <see cref="ListNew"/>, whose list must not be used afterwards.</summary>
    public async ValueTask<RowLockResult[]> LockListedAsync(List<KeyToLock> keys, bool stopsAtDuplicate)
    {
        if (load is null && Storage.OutdatedUniqueIndexes.Length > 0)
            await OutdatedEntries.LockCommonKeysAsync(table, keys, run).ConfigureAwait(false);
        RowLockResult[] results = keys.Count == 0 ? [] : load is not null ? await ReadAsync(load, keys).ConfigureAwait(false)
            : await run.Transaction.Rows.LockAsync(keys, Timestamp.Max, knowsValues: false, stopsAtDuplicate, run.Cancellation)
                .ConfigureAwait(false);
        if (load is null && Storage.OutdatedUniqueIndexes.Length + OfWriter.Length > 0)
        {
            await OutdatedEntries.CompleteAsync(
                table, Storage.OutdatedUniqueIndexes.Select(Storage.LayoutOf).Concat(OfWriter), keys, results, run).ConfigureAwait(false);
        }

        _known.EnsureCapacity(results.Length);
        for (int i = 0; i < results.Length; i++)
        {
            if (results[i].Outcome is RowLockOutcome.Present or RowLockOutcome.Absent)
                _known[keys[i].Item.Key] = results[i];
        }

        if (!run.Transaction.Snapshot.IsZero)
            await NoteFreedKeysAsync(keys, results).ConfigureAwait(false);
        keys.Clear();
        if (keys.Capacity <= SpareKeysMax)
            Spare<List<KeyToLock>>.Return(keys);
        return results;
    }

    // No other transaction knows the table, so its keys need no locks.
    private async ValueTask<RowLockResult[]> ReadAsync(ITableLoad loaded, List<KeyToLock> keys) => Array.ConvertAll(
        await loaded.GetManyAsync(keys.ConvertAll<ReadOnlyMemory<byte>>(static key => key.Item.Key), run.Cancellation)
            .ConfigureAwait(false),
        static value => new RowLockResult(value is null ? RowLockOutcome.Absent : RowLockOutcome.Present, value));

    /// <summary>Finds the keys that were freed after the snapshot, which still has the old rows there.</summary>
    private async ValueTask NoteFreedKeysAsync(List<KeyToLock> keys, RowLockResult[] results)
    {
        TransactionStore store = run.Transaction;
        ReadOnlyMemory<byte>[] freed = [.. keys.Where((key, i) => key.Item.Keep != RowLockKeep.Never
            && results[i].Outcome == RowLockOutcome.Absent && results[i].Written > store.Snapshot
            && !store.SnapshotCatalog.IsHidden(key.Item.Key)).Select(static key => key.Item.Key)];
        if (freed.Length == 0)
            return;
        byte[]?[] old = await store.At(store.Snapshot).GetManyAsync(freed, run.Cancellation).ConfigureAwait(false);
        int[] reused = [.. Enumerable.Range(0, old.Length).Where(i => old[i] is not null)];

        // The transaction may have read the old row, and a written key is validated only from the time of its lock (R62).
        if (reused.Length > 0 && store.Level == SqlIsolationLevel.Serializable)
            throw RowVersions.Conflict();
        ReadOnlyMemory<byte>[] rowKeys = Array.ConvertAll(reused, i =>
            Array.Find(Storage.UniqueIndexes, index => Storage.LayoutOf(index).RangeOf([]).ContainsOfNamespace(freed[i].Span)) is { } unique
                ? Storage.RowKeyOf(unique, freed[i].Span, old[i]) : freed[i]);
        byte[]?[] rows = await store.At(store.Snapshot, seesOwnWrites: false).GetManyAsync(rowKeys, run.Cancellation).ConfigureAwait(false);
        for (int i = 0; i < rows.Length; i++)
        {
            if (rows[i] is not { } row)
                continue;
            SqlValue[] columns = await new LargeValueReader(store.At(store.Snapshot, seesOwnWrites: false), run.Cancellation)
                .ReadAsync(table, rowKeys[i].ToArray(), row, Storage.LargeValues.IsIndexed).ConfigureAwait(false);
            using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
            (store.FreedKeys ??= new FreedKeys()).Add(table, freed[reused[i]].ToArray(), rowKeys[i].ToArray(), row, columns);
        }
    }

    /// <summary>Looks for a duplicate among the keys that have been read.</summary>
    /// <param name="key">The primary key of the row.</param>
    /// <param name="row">The row to be written.</param>
    /// <param name="ownKey">The key of the row that it replaces, or null for an insert.</param>
    /// <param name="among">The indexes to check, or null for all unique indexes.</param>
    public RowConflict? FindConflict(byte[] key, SqlValue[] row, byte[]? ownKey, IReadOnlyList<TableIndex>? among = null)
    {
        if (among?.Contains(table.PrimaryKey) != false && !IsSame(key, ownKey) && _known.GetValueOrDefault(key).IsPresent)
            return new RowConflict(table.PrimaryKey, key, key);
        foreach (TableIndex index in Indexes)
        {
            if (!IsAmong(index, among) || EntryOf(index, row) is not { } entry
                || _known.GetValueOrDefault(entry.Key).Value is not { } value)
            {
                continue;
            }

            // The key of an entry with a NULL includes the primary key. Such an entry only repeats a primary key conflict, and is not a
            // duplicate itself.
            if (!index.IsNullsNotDistinct && HasNull(index, row))
                continue;
            byte[] other = LayoutOf(index).RowKeyOf(entry.Key, value);
            if (!IsSame(other, ownKey))
                return new RowConflict(index, entry.Key, other);
        }

        return null;
    }

    /// <summary>
    /// Raises a unique violation, unless a concurrent transaction is changing the conflicting row and ends up freeing the value.
    /// </summary>
    /// <exception cref="SqlException">23505: the value is still taken.</exception>
    public async ValueTask RequireReleasedAsync(RowConflict conflict, SqlValue[] row)
    {
        if (!conflict.Index.IsPrimary)
        {
            await LockAsync([ToLock(conflict.RowKey, RowLockKeep.Never)], stopsAtDuplicate: false).ConfigureAwait(false);
            byte[] before = _known[conflict.Key].Value!;
            await LockAsync([ToLock(conflict.Key, RowLockKeep.IfAbsent)], stopsAtDuplicate: false).ConfigureAwait(false);
            if (!IsSame(before, _known[conflict.Key].Value))
                return;
        }

        // If a serializable transaction has read the key as absent, no serial order would give it a duplicate. Report a serialization
        // failure instead.
        TransactionStore store = run.Transaction;
        if (store.Level == SqlIsolationLevel.Serializable && _known[conflict.Key].Written > store.Snapshot
            && store.Transaction.HasReadKey(conflict.Key))
        {
            throw RowVersions.ReadConflict(RowVersions.Conflict());
        }

        throw DuplicateKey.OfNewRow(table, conflict.Index, row, run.Context);
    }

    private bool HasNull(TableIndex index, SqlValue[] row) =>
        Enumerable.Range(0, index.Columns.Count).Any(i => LayoutOf(index).ValueOf(i, row).IsNull);

    private static bool IsAmong(TableIndex index, IReadOnlyList<TableIndex>? among) =>
        among is null || among.Select(static each => each.Id).Contains(index.Id);

    public static bool IsSame(byte[]? key, byte[]? other) => key is not null && other is not null && key.AsSpan().SequenceEqual(other);
}
