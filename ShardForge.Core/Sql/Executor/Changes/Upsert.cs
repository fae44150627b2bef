using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Writes the rows of one INSERT … ON CONFLICT (an upsert).</summary>
/// <remarks>
/// The work is done in rounds. A round tries to lock the keys of all remaining rows and the rows that they conflict with, writes as many
/// rows as it can, and releases the locks that it did not use. Only then does it wait for the first blocked key. An upsert therefore never
/// holds an index entry while it waits for a row, which could deadlock with a DELETE that locks in the other order.
/// <para>A row without a conflict in the arbiter indexes is inserted as by a plain INSERT. While it waits for a key of another index, it
/// holds its keys that come before that one, like PostgreSQL's speculative insertion.</para>
/// </remarks>
internal sealed class Upsert(Table table, ConflictAction action, RowConstraints rules, TriggerSet? triggers, StatementRun run)
{
    // The rows that DO UPDATE must not affect again. Once the transaction stages its writes, their sequence numbers tell instead.
    private readonly HashSet<byte[]> _touched = new(ByteOrder.Instance);
    private readonly StagedView? _stagedBefore = run.Transaction.Transaction.Writes.Staged;
    private readonly long _loggedBefore = run.Transaction.Transaction.Writes.Journal?.Position ?? 0;
    private ulong? _touchedAfter;

    // The writes before the statement, if its triggers or functions can add to them.
    private readonly SortedMap? _bufferedBefore =
        triggers?.HasBeforeRow == true || run.IsRowByRow ? run.Transaction.Transaction.Writes.Current : null;

    // The keys that this round has requested, with the transaction's previous claim on each.
    private readonly Dictionary<byte[], KeyClaim> _asked = new(ByteOrder.Instance);
    private readonly TableWriter _writer = new(table, run);

    // The keys that the blocked row keeps during the wait that ends this round.
    private readonly HashSet<byte[]> _kept = new(ByteOrder.Instance);

    // The arbiter key for which the current row has waited last. If it is a duplicate, the keys before it are not checked again.
    private byte[]? _awaited;

    // The existing keys that the current row has read after a wait. A waiter holds a key while it reads it, and then passes it on. So if
    // each had to read the key again in its next round, it would find the next waiter there and queue again, and none would ever finish.
    private readonly Dictionary<byte[], RowLockResult> _readAfterWait = new(ByteOrder.Instance);

    private UniqueKeys Keys => _writer.Keys;

    private TransactionRowLocks Locks => run.Transaction.Transaction.Rows;

    private TransactionWrites Writes => run.Transaction.Transaction.Writes;

    /// <summary>Writes a batch, and adds the statement's rows to <paramref name="written"/> as they are inserted or updated.</summary>
    public async ValueTask WriteAsync(List<NewRow> rows, List<SqlValue[]> written)
    {
        if (Writes.Staged is { } staged && staged != _stagedBefore)
            _touchedAfter ??= staged.LastSequence;
        for (int next = 0; next < rows.Count;)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            await TryLockAsync(rows[next..]).ConfigureAwait(false);
            KeyToLock? blocked = null;
            while (next < rows.Count && (blocked = await TryWriteAsync(rows, next, written).ConfigureAwait(false)) is null)
            {
                (next, _awaited) = (next + 1, null);
                _readAfterWait.Clear();
            }

            _writer.Exclusions?.End();
            Locks.Restore([.. _asked.Where(each => !_kept.Contains(each.Key) && !Writes.Contains(each.Key))
                .Select(static each => (each.Key, each.Value))]);
            foreach (byte[] done in _asked.Keys.Where(each => !_kept.Contains(each)))
                _asked.Remove(done);
            _kept.Clear();
            if (blocked is not { } key)
                continue;
            if (await LockAsync([key]).ConfigureAwait(false) is [{ IsPresent: true } found])
                _readAfterWait[key.Item.Key] = found;
            else
                _readAfterWait.Clear();
        }
    }

    private async ValueTask TryLockAsync(List<NewRow> rows)
    {
        // If a primary key conflict leads to an update, one lock request serves both the insert and the update.
        bool isUpdatedByKey = action.Update is not null && action.IsArbiter(table.PrimaryKey);
        Keys.ResetTo(_readAfterWait);
        await LockAsync([.. rows.SelectMany(row => Keys.KeysOfNew(row.Key, row.Values)
            .Select(key => isUpdatedByKey && ReferenceEquals(key, row.Key)
                ? RowToLock(key, RowLockKeep.Always, LockWait.SkipLocked) : Keys.ToLock(key, RowLockKeep.IfAbsent, LockWait.SkipLocked)))])
            .ConfigureAwait(false);
        await LockAsync([.. rows.Select(row => Keys.FindConflict(row.Key, row.Values, ownKey: null, action.Indexes))
            .OfType<RowConflict>().Where(static conflict => !conflict.Index.IsPrimary)
            .Select(conflict => RowToLock(conflict.RowKey, RowLockKeep.Always, LockWait.SkipLocked))]).ConfigureAwait(false);
    }

    private ValueTask<RowLockResult[]> LockAsync(KeyToLock[] keys)
    {
        foreach (KeyToLock key in keys)
            _asked.TryAdd(key.Item.Key, Locks.Find(key.Item.Key));
        return Keys.LockAsync(keys, stopsAtDuplicate: false);
    }

    /// <summary>
    /// Returns the lock request for a conflicting row. DO NOTHING takes no lock, and only waits for a transaction that is changing the row.
    /// </summary>
    private KeyToLock RowToLock(byte[] key, RowLockKeep keep, LockWait wait) => action.Update is not { } update
        ? Keys.ToLock(key, RowLockKeep.Never, wait)
        : new KeyToLock(table, new RowLockItem(
            key, new RowLockLevel(update.AssignsKey ? RowLockMode.Update : RowLockMode.NoKeyUpdate, Writes: true), keep), wait);

    /// <summary>Tries to write one row. Returns the key to wait for before trying again, or null if the row is done.</summary>
    private async ValueTask<KeyToLock?> TryWriteAsync(List<NewRow> rows, int at, List<SqlValue[]> written)
    {
        NewRow row = rows[at];
        run.InsertedRow = row.StatementRow;
        if (Keys.FindConflict(row.Key, row.Values, ownKey: null, action.Indexes) is { } conflict
            && (action.Indexes is not null || UniqueKeys.IsSame(conflict.Key, _awaited) || AreKnownBefore(conflict, row)))
        {
            _awaited = conflict.Key;
            return await TryResolveAsync(row, conflict, written).ConfigureAwait(false);
        }

        byte[]? blocked = Keys.KeysOfNew(row.Key, row.Values).FirstOrDefault(key => !Keys.IsKnown(key));
        if (blocked is not null
            && Keys.KeysOfNew(row.Key, row.Values, action.Indexes).FirstOrDefault(key => !Keys.IsKnown(key)) is { } arbiter)
        {
            _awaited = arbiter;
            return ReferenceEquals(arbiter, row.Key) && action.Update is not null
                ? RowToLock(arbiter, RowLockKeep.Always, LockWait.Wait) : Keys.ToLock(arbiter, RowLockKeep.IfAbsent);
        }

        if (action.Update is null && _writer.Exclusions is { } exclusions
            && await exclusions.TestAsync(row.Values, ValuesAfter(rows, at), action.IsArbiter).ConfigureAwait(false) is var test
            && (test.IsExcluded || test.Blocked is not null))
        {
            return test.Blocked;
        }

        if (Keys.FindConflict(row.Key, row.Values, ownKey: null) is { } other && AreKnownBefore(other, row))
        {
            await _writer.RequireReleasedAsync(other, row.Values, ownKey: null).ConfigureAwait(false);
            return Keys.ToLock(other.Key, RowLockKeep.Never);
        }

        if (blocked is not null)
        {
            _kept.UnionWith(Keys.KeysOfNew(row.Key, row.Values).TakeWhile(Keys.IsKnown));
            return Keys.ToLock(blocked, RowLockKeep.IfAbsent);
        }

        triggers?.Watch(run);
        _writer.Insert(row);
        if (_writer.Exclusions is { } round)
        {
            // The functions in a trigger's condition or in DO UPDATE may wait, so no latch is kept while they run.
            bool callsNothing = action.Update is null && triggers is null;
            await round.CheckAsync(row.Key, row.Values, callsNothing ? ValuesAfter(rows, at) : []).ConfigureAwait(false);
            if (!callsNothing)
                round.End();
        }

        if (triggers is not null)
            await triggers.AfterRowsAsync([new(Old: null, row.Values)], run).ConfigureAwait(false);
        NoteTouched(row.Key);
        written.Add(row.StatementRow);
        return null;
    }

    private static IEnumerable<SqlValue[]> ValuesAfter(List<NewRow> rows, int at) => rows.Skip(at + 1).Select(static row => row.Values);

    private bool NeedsOld(int ordinal) =>
        action.Update is { } update ? rules.HasSlot(ordinal) || update.NeedsOld(ordinal) : table.Storage.LargeValues.IsIndexed(ordinal);

    private void NoteTouched(byte[] key)
    {
        if (action.Update is not null && _touchedAfter is null)
            _touched.Add(key);
    }

    // The key has been locked in this batch, so its staged write has been recalled.
    private bool WasWrittenByCallee(byte[] key)
    {
        if (_bufferedBefore is not { } before || !Writes.TryGet(key, out byte[]? now))
            return false;
        bool wasBuffered = before.TryGet(key, out byte[]? then);

        // The statement's first staging round also takes along what earlier statements had buffered.
        return Writes.IsBuffered(key) ? Writes.Journal?.IsWrittenSince(key, _loggedBefore) ?? !(wasBuffered && ReferenceEquals(then, now))
            : Writes.Recalled[key].Sequence > (_stagedBefore?.LastSequence ?? 0) && !(wasBuffered && UniqueKeys.IsSame(then, now));
    }

    private bool WasTouched(byte[] key) => _touched.Contains(key) || (_touchedAfter is { } after
        && (Writes.IsBuffered(key) || (Writes.Recalled.TryGetValue(key, out RecalledWrite write) && write.Sequence > after)));

    /// <summary>
    /// Returns whether all keys before the conflicting key are known. Indexes are checked in order, so an earlier blocked key must be
    /// waited for before a later duplicate counts.
    /// </summary>
    private bool AreKnownBefore(RowConflict conflict, NewRow row) =>
        Keys.KeysOfNew(row.Key, row.Values).TakeWhile(key => !UniqueKeys.IsSame(key, conflict.Key)).All(Keys.IsKnown);

    private async ValueTask<KeyToLock?> TryResolveAsync(NewRow row, RowConflict conflict, List<SqlValue[]> written)
    {
        byte[] key = conflict.RowKey;
        KeyToLock item = RowToLock(key, RowLockKeep.Always, LockWait.Wait);

        // A row that this transaction has inserted without a lock, as under a hidden key, never gets one.
        bool needsLock = action.Update is not null && run.Transaction.Rows.LocksRowsOf(table)
            && !(Locks.Find(key).Level.Mode == RowLockMode.None && Writes.Contains(key));
        if (!Keys.IsKnown(key) || (needsLock && !Locks.Find(key).Level.Writes))
            return item;

        // The index entry was read without a lock, so the row may have given up that value since.
        RowLockResult found = Keys[key];
        SqlValue[]? old = found.Value is null ? null
            : await new LargeValueReader(run, found.Written).ReadAsync(table, key, found.Value, NeedsOld).ConfigureAwait(false);
        if (old is null || (!conflict.Index.IsPrimary && !UniqueKeys.IsSame(Keys.EntryOf(conflict.Index, old)?.Key, conflict.Key)))
        {
            _writer.Exclusions?.End();
            _readAfterWait.Clear();
            await Keys.LockAsync([Keys.ToLock(conflict.Key, RowLockKeep.Never)], stopsAtDuplicate: false).ConfigureAwait(false);
            return Keys[conflict.Key] is { Value: not null } entry && Timestamp.Later(entry.Written, found.Written) <= run.View.ReadAt
                && UniqueKeys.IsSame(table.Storage.RowKeyOf(conflict.Index, conflict.Key, entry.Value), key)
                ? throw new CorruptionException(
                    $"table {table.Schema}.{table.Name}", 0, "a unique index entry points to a row that does not exist.")
                : Keys.ToLock(conflict.Key, RowLockKeep.Never);
        }

        if (run.Transaction.IsAfterSnapshot(key, found.Written))
            throw RowVersions.Conflict();
        if (action.Update is not { } update)
            return null;
        if (WasTouched(key) || run.View.HasWritten(key) || WasWrittenByCallee(key))
        {
            throw new SqlException(SqlState.CardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time")
            {
                Hint = "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
            };
        }

        // The row stays locked even if the WHERE condition prevents the update.
        _asked.Remove(key);
        action.CopyExcluded(row.Values, row.StatementRow);
        rules.CopyToSlots(old, row.StatementRow);
        rules.SetXmin(new RowReader(found.Value).Transaction, row.StatementRow);
        if (await update.ComputeIfQualifiesAsync(old, row.StatementRow, run).ConfigureAwait(false) is not { } updated)
        {
            run.Transaction.Rows.KeepLockOnly(key);
            return null;
        }

        RowVersions.RequireUnchanged(key, found.Value!, run);
        await update.WriteAsync([new ChangedRow(key, found.Value!, old, updated)], _writer, run).ConfigureAwait(false);
        NoteTouched(table.Storage.KeyOf(updated));
        written.Add(row.StatementRow);
        return null;
    }
}
