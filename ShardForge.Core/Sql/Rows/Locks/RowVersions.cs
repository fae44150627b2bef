using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>
/// A row that a statement has read and wants to lock. <paramref name="Value"/> is null if the statement knows only that the row exists.
/// </summary>
internal readonly record struct RowToLock(Table Table, byte[] Key, byte[]? Value, RowLockLevel Level, LockWait Wait = LockWait.Wait);

internal enum RowState
{
    /// <summary>The row is locked, and the version that the statement read is still valid.</summary>
    Unchanged,

    /// <summary>The row is locked, and the statement has to check the newer version.</summary>
    Changed,

    /// <summary>The row was deleted, was skipped, or has been changed by this statement already.</summary>
    Gone,
}

/// <summary>The newest version of a locked row. Its key differs from the key that was read if the primary key was updated.</summary>
internal readonly record struct LockedRow(RowState State, byte[] Key, byte[]? Value = null, Timestamp Written = default);

/// <summary>Locks rows that a statement has read, and finds out whether each was updated or deleted in the meantime (R45).</summary>
internal static class RowVersions
{
    /// <exception cref="TransactionConflictException">A row has changed since a REPEATABLE READ or SERIALIZABLE snapshot.</exception>
    /// <exception cref="SqlException">27000: a function called by the statement has modified a row that the statement is about to
    /// modify.</exception>
    public static async ValueTask<LockedRow[]> LockAsync(IReadOnlyList<RowToLock> rows, IWriteRun run)
    {
        KeyToLock[] keys = new KeyToLock[rows.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = KeyOf(rows[i]);
        RowLockResult[] results = await run.Transaction.Rows
            .LockAsync(keys, run.View.ReadAt, knowsValues: rows is [{ Value: not null }, ..], stopsAtDuplicate: false,
                run.Cancellation).ConfigureAwait(false);
        LockedRow[] locked = new LockedRow[keys.Length];
        for (int i = 0; i < locked.Length; i++)
        {
            byte[] key = rows[i].Key;
            RowLockResult result = results[i];
            while (result.MovedTo is { } moved && run.Transaction.Snapshot.IsZero)
            {
                if (moved.AsSpan().SequenceEqual(RowTraces.OtherPartition))
                {
                    throw new SqlException(SqlState.SerializationFailure,
                        "tuple to be locked was already moved to another partition due to concurrent update");
                }

                result = (await run.Transaction.Rows.LockAsync([KeyOf(rows[i] with { Key = key = moved })], result.EndedAt,
                    knowsValues: false, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false))[0];
            }

            locked[i] = Judge(rows[i], key, result, run);
        }

        return locked;
    }

    /// <summary>Finds the rows of one table that SKIP LOCKED passes, with at most one lock request for each shard. Locks nothing.</summary>
    public static async ValueTask<bool[]> FindSkippedAsync(RowToLock[] rows, LockListing? listing, IWriteRun run)
    {
        TransactionStore store = run.Transaction;
        bool?[] listed = Array.ConvertAll(rows, row => listing?.IsLocked(row.Key));
        KeyToLock[] unlisted = [.. rows.Where((_, i) => listed[i] is null).Select(KeyOf)];
        RowLockResult[] peeked =
            unlisted.Length == 0 ? [] : await store.Rows.PeekAsync(unlisted, Timestamp.Max, run.Cancellation).ConfigureAwait(false);
        int next = 0;
        bool[] isSkipped = Array.ConvertAll(listed, isLocked => isLocked ?? peeked[next++].Outcome == RowLockOutcome.Blocked);
        if (store.Snapshot.IsZero && rows is not [{ Level.Mode: RowLockMode.KeyShare }, ..])
            return isSkipped;

        // A locked row that has a newer version may fail the statement or make it wait, so it is left to the real lock request.
        int[] places = [.. Enumerable.Range(0, rows.Length).Where(i => isSkipped[i])];
        StoreView latest = await store.LatestAsync(run.Cancellation).ConfigureAwait(false);
        byte[]?[] newest = await latest
            .GetManyAsync(Array.ConvertAll(places, i => (ReadOnlyMemory<byte>)rows[i].Key), run.Cancellation).ConfigureAwait(false);
        for (int i = 0; i < places.Length; i++)
            isSkipped[places[i]] = UniqueKeys.IsSame(newest[i], rows[places[i]].Value);
        return isSkipped;
    }

    /// <summary>Tells what SKIP LOCKED would find at READ COMMITTED, and locks nothing. A row counts as unchanged if in doubt.</summary>
    public static async ValueTask<LockedRow[]> PeekAsync(RowToLock[] rows, IWriteRun run)
    {
        RowLockResult[] results =
            await run.Transaction.Rows.PeekAsync(Array.ConvertAll(rows, KeyOf), run.View.ReadAt, run.Cancellation).ConfigureAwait(false);
        return [.. results.Select((result, i) => new LockedRow(StateOf(result, rows[i].Key), rows[i].Key, result.Value, result.Written))];

        RowState StateOf(RowLockResult result, byte[] key) => result.Outcome == RowLockOutcome.Blocked ? RowState.Gone
            : result.Written <= run.View.ReadAt || result.MovedTo is not null || run.Transaction.Transaction.Writes.Contains(key)
                ? RowState.Unchanged
            : result.IsPresent ? RowState.Changed : RowState.Gone;
    }

    private static KeyToLock KeyOf(RowToLock row) =>
        new(row.Table, new RowLockItem(row.Key, row.Level, RowLockKeep.IfPresent), row.Wait) { Read = row.Value };

    public static TransactionConflictException Conflict(byte[]? key = null) =>
        new("A row has changed since the transaction's snapshot. Nothing was written.") { Key = key };

    /// <summary>Creates the serialization failure for a SERIALIZABLE transaction whose reads were changed by another transaction.</summary>
    public static SqlException ReadConflict(TransactionConflictException cause) => new(SqlState.SerializationFailure,
        "could not serialize access due to read/write dependencies among transactions", innerException: cause)
    {
        Detail = cause.Message,
    };

    /// <summary>Fails if a trigger has changed a row since the statement has read and locked it.</summary>
    public static void RequireUnchanged(byte[] key, byte[] stored, IWriteRun run)
    {
        if (run.Transaction.Transaction.Writes.TryGet(key, out byte[]? own) && !UniqueKeys.IsSame(own, stored))
            throw ChangedByFunction();
    }

    public static SqlException ChangedByFunction() =>
        new(SqlState.TriggeredDataChangeViolation,
            "tuple to be modified was already modified by an operation triggered by the current command");

    /// <summary>
    /// Returns whether an update leaves every column that a foreign key could reference unchanged, so that KEY SHARE does not block it.
    /// </summary>
    public static bool KeepsKeys(Table table, SqlValue[] old, SqlValue[] row) =>
        table.Indexes.All(index => !index.IsKey || table.Storage.LayoutOf(index).HasSameColumns(old, row));

    private static LockedRow Judge(RowToLock row, byte[] key, RowLockResult result, IWriteRun run)
    {
        TransactionStore store = run.Transaction;
        LockedRow gone = new(RowState.Gone, key), unchanged = new(RowState.Unchanged, key, row.Value, result.Written);
        if (result.IsBlocked)
            return gone;
        if (store.Transaction.Writes.Contains(key))
        {
            store.FreedKeys?.RequireOwnRow(key, row.Value);
            return result.IsPresent && row.Value is null ? new LockedRow(RowState.Changed, key, result.Value)
                : result.IsPresent && !run.View.HasWritten(key) && result.Value.AsSpan().SequenceEqual(row.Value) ? unchanged
                : row.Level.Writes && !run.View.HasWritten(key) && ReferenceEquals(key, row.Key) ? throw ChangedByFunction() : gone;
        }

        bool isNewer = result.Written > run.View.ReadAt;
        if (result.IsPresent && row.Value is null)
            return new LockedRow(RowState.Changed, key, result.Value, result.Written);
        if (result.IsPresent && isNewer && row.Level.Mode == RowLockMode.KeyShare
            && KeyShareLocks.AcceptsNewer(row.Table, row.Key, row.Value!, key, result.Value!))
        {
            return unchanged;
        }

        // A referential action reads the latest rows, but must not modify a row that is newer than the transaction's snapshot.
        if (!store.Snapshot.IsZero && (isNewer || (row.Level.Writes && store.IsAfterSnapshot(key, result.Written))))
            throw Conflict();
        return !result.IsPresent ? gone with { Written = result.Written }
            : isNewer ? new LockedRow(RowState.Changed, key, result.Value, result.Written) : unchanged;
    }
}
