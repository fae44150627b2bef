using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A row that is in the way of another: it has the same value in a unique index. <paramref name="Key"/> is where that value is.
/// </summary>
internal readonly record struct RowConflict(TableIndex Index, byte[] Key, byte[] RowKey);

/// <summary>What the primary key and the unique indexes of a table hold for one batch of rows that are about to be written.</summary>
/// <remarks>Rows are never written blindly (R46). Their keys are locked and read first, many at a time, and kept up to date with what the
/// batch itself writes. So each row is checked against those before it, as in PostgreSQL. A row's own key always comes before its entries,
/// and those come in the order of the indexes.</remarks>
internal sealed class UniqueKeys(Table table, StatementRun run)
{
    private readonly Dictionary<byte[], RowLockResult> _known = new(KeyComparer.Instance);

    private TableStorage Storage => table.Storage;

    public bool IsKnown(byte[] key) => _known.ContainsKey(key);

    public RowLockResult this[byte[] key] => _known[key];

    public void Forget() => _known.Clear();

    public void NoteWritten(byte[] key, byte[]? value) =>
        _known[key] = new RowLockResult(value is null ? RowLockOutcome.Absent : RowLockOutcome.Present, value);

    // An index expression is evaluated without a session, so it learns of a cancellation only through the scope.
    public StoredEntry? EntryOf(TableIndex index, SqlValue[] row)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
        return Storage.EntryOf(index, row);
    }

    public KeyToLock Wish(byte[] key, RowLockKeep keep, LockWait wait = LockWait.Wait) =>
        new(table, new RowLockWish(key, RowLockLevel.Writer, keep), wait);

    /// <summary>The keys that a new row takes. A hidden key is never given twice, so it needs no lock.</summary>
    public IEnumerable<byte[]> KeysOfNew(byte[] key, SqlValue[] row)
    {
        if (!table.PrimaryKey.IsHidden)
            yield return key;
        foreach (TableIndex index in Storage.UniqueIndexes)
        {
            if (EntryOf(index, row) is { } entry)
                yield return entry.Key;
        }
    }

    /// <summary>
    /// The keys that a row takes and those that it gives up. Whoever wants a value that is given up waits for the outcome.
    /// </summary>
    public IEnumerable<KeyToLock> KeysOfChange(byte[] oldKey, SqlValue[] old, SqlValue[]? row)
    {
        if (row is not null && Storage.KeyOf(row) is var key && !IsSame(key, oldKey))
            yield return Wish(key, RowLockKeep.IfAbsent);
        foreach (TableIndex index in Storage.UniqueIndexes)
        {
            StoredEntry? before = EntryOf(index, old), after = row is null ? null : EntryOf(index, row);
            if (IsSame(before?.Key, after?.Key) && IsSame(before?.Value, after?.Value))
                continue;
            if (before is { } given)
                yield return Wish(given.Key, RowLockKeep.Always);
            if (after is { } taken && !IsSame(before?.Key, taken.Key))
                yield return Wish(taken.Key, RowLockKeep.IfAbsent);
        }
    }

    /// <summary>Locks and reads keys. One that is blocked and skipped, or that comes after a duplicate, stays unknown.</summary>
    public async ValueTask<RowLockResult[]> LockAsync(IEnumerable<KeyToLock> wanted, bool stopsAtDuplicate)
    {
        List<KeyToLock> keys = [.. wanted];
        if (keys.Count > 1)
        {
            // A key that one row takes and another gives up is wanted in any case.
            Dictionary<byte[], int> places = new(keys.Count, KeyComparer.Instance);
            for (int i = 0; i < keys.Count; i++)
            {
                if (!places.TryAdd(keys[i].Wish.Key, i) && keys[i].Wish.Keep != keys[places[keys[i].Wish.Key]].Wish.Keep)
                    keys[i] = keys[places[keys[i].Wish.Key]] = Wish(keys[i].Wish.Key, RowLockKeep.Always);
            }
        }

        RowLockResult[] results = keys.Count == 0 ? [] : await run.Transaction.Rows
            .LockAsync(keys, Timestamp.Max, knowsValues: false, stopsAtDuplicate, run.Cancellation).ConfigureAwait(false);
        if (Storage.OutdatedUniqueIndexes.Length > 0 && keys.Count > 0)
            await OutdatedEntries.CompleteAsync(table, keys, results, run).ConfigureAwait(false);
        _known.EnsureCapacity(results.Length);
        for (int i = 0; i < results.Length; i++)
        {
            if (results[i].Outcome is RowLockOutcome.Present or RowLockOutcome.Absent)
                _known[keys[i].Wish.Key] = results[i];
        }

        if (!run.Transaction.Snapshot.IsZero)
            await RequireFreeInSnapshotAsync(keys, results).ConfigureAwait(false);
        return results;
    }

    /// <summary>A key that was given up after the snapshot still has its row there, and one key cannot show two rows.</summary>
    private async ValueTask RequireFreeInSnapshotAsync(List<KeyToLock> keys, RowLockResult[] results)
    {
        Timestamp snapshot = run.Transaction.Snapshot;
        ReadOnlyMemory<byte>[] freed = [.. keys.Where((key, i) => key.Wish.Keep != RowLockKeep.Never
            && results[i].Outcome == RowLockOutcome.Absent && results[i].Written > snapshot).Select(static key => key.Wish.Key)];
        if (freed.Length > 0 && Array.Exists(
            await run.Transaction.At(snapshot).GetManyAsync(freed, run.Cancellation).ConfigureAwait(false), static old => old is not null))
        {
            throw RowVersions.Conflict();
        }
    }

    /// <summary>Looks among the keys that are known.</summary>
    /// <param name="key">Of the row.</param>
    /// <param name="row">To be written.</param>
    /// <param name="ownKey">Of the row in whose place it comes; null: it is new.</param>
    /// <param name="among">The indexes to look in; null: all unique ones.</param>
    public RowConflict? FindConflict(byte[] key, SqlValue[] row, byte[]? ownKey, IReadOnlyList<TableIndex>? among = null)
    {
        if (among?.Contains(table.PrimaryKey) != false && !IsSame(key, ownKey) && _known.GetValueOrDefault(key).IsPresent)
            return new RowConflict(table.PrimaryKey, key, key);
        foreach (TableIndex index in Storage.UniqueIndexes)
        {
            if (among?.Contains(index) == false || EntryOf(index, row) is not { } entry
                || _known.GetValueOrDefault(entry.Key).Value is not { } value)
            {
                continue;
            }

            // An entry with a NULL has the primary key in its key: it is there because that row is, and is no duplicate itself.
            if (!index.IsNullsNotDistinct && HasNull(index, row))
                continue;
            byte[] other = Storage.RowKeyOf(index, entry.Key, value);
            if (!IsSame(other, ownKey))
                return new RowConflict(index, entry.Key, other);
        }

        return null;
    }

    /// <summary>Fails, unless the row that is in the way is being changed and gives its value up in the end.</summary>
    /// <exception cref="SqlException">23505.</exception>
    public async ValueTask RequireGivenUpAsync(RowConflict conflict, SqlValue[] row)
    {
        if (!conflict.Index.IsPrimary)
        {
            await LockAsync([Wish(conflict.RowKey, RowLockKeep.Never)], stopsAtDuplicate: false).ConfigureAwait(false);
            byte[] before = _known[conflict.Key].Value!;
            await LockAsync([Wish(conflict.Key, RowLockKeep.IfAbsent)], stopsAtDuplicate: false).ConfigureAwait(false);
            if (!IsSame(before, _known[conflict.Key].Value))
                return;
        }

        // A serializable transaction that has seen the key free would not have met a duplicate in any serial order.
        Session.TransactionStore store = run.Transaction;
        if (store.Level == SqlIsolationLevel.Serializable && _known[conflict.Key].Written > store.Snapshot
            && store.Transaction.HasReadKey(conflict.Key))
        {
            throw RowVersions.ReadConflict(RowVersions.Conflict());
        }

        throw DuplicateKey.OfNewRow(table, conflict.Index, row, run.Context);
    }

    private bool HasNull(TableIndex index, SqlValue[] row) =>
        Enumerable.Range(0, index.Columns.Count).Any(i => Storage.LayoutOf(index).ValueOf(i, row).IsNull);

    public static bool IsSame(byte[]? key, byte[]? other) => key is not null && other is not null && key.AsSpan().SequenceEqual(other);
}
