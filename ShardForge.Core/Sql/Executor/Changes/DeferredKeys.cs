using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>A pending check: a row has new values in the columns of a deferrable unique constraint or an exclusion constraint.</summary>
internal readonly record struct KeyEvent(Table Table, TableIndex Index, SqlValue[] Row)
{
    /// <summary>For a deferrable exclusion constraint, the lock keys of the uncommitted rows that the row met at its claim.</summary>
    public byte[][]? Earlier { get; init; }
}

/// <summary>Checks deferrable unique constraints, whose indexes can temporarily hold duplicates.</summary>
/// <remarks>
/// A transaction that writes a value locks a guard key for that value, so a second writer of the value waits at its check. The check counts
/// the value's index entries, and the commit validates that range.
/// </remarks>
internal static class DeferredKeys
{
    /// <summary>
    /// Locks the guard keys of new values. Callers skip blocked keys for a deferred check, and wait for them when the check is due.
    /// </summary>
    public static async ValueTask LockAsync(IEnumerable<KeyEvent> events, LockWait wait, StatementRun run)
    {
        foreach (KeyEvent[] some in events.Where(each => !IsExempt(each) && run.Transaction.Rows.LocksRowsOf(each.Table))
            .Chunk(PlanNode.BatchRowsMax))
        {
            KeyToLock[] keys = Array.ConvertAll(some, each => new KeyToLock(each.Table,
                new RowLockItem(each.Table.Storage.GuardKeyOf(each.Index, each.Row), RowLockLevel.Writer, RowLockKeep.Always), wait));
            await run.Transaction.Rows.LockAsync(keys, Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation)
                .ConfigureAwait(false);
        }
    }

    public static async ValueTask CheckAsync(IReadOnlyList<KeyEvent> events, StatementRun run)
    {
        await ExclusionChecks.CheckDeferrableAsync(events, run).ConfigureAwait(false);
        if (events.All(static each => each.Index.IsExclusion))
            return;
        await LockAsync(events, LockWait.Wait, run).ConfigureAwait(false);
        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        foreach (KeyEvent each in events.Where(static each => !IsExempt(each)))
        {
            IndexLayout layout = each.Table.Storage.LayoutOf(each.Index);
            byte[] columns = layout.ColumnsOf(each.Row);
            PlacedRange range = new(NamespaceKey.Prefix(KeyNamespace.Tables, [.. layout.Prefix, .. columns]),
                layout.SlotsOf(columns, layout.Columns.Length));
            bool isShared = run.Transaction.Rows.LocksRowsOf(each.Table);
            while (await latest.ScanAsync(range, new ScanOptions { Limit = 2 }, run.Cancellation).ToArrayAsync(run.Cancellation)
                .ConfigureAwait(false) is [_, _] entries)
            {
                if (!isShared || await AreKeptAsync(each, entries, latest, run).ConfigureAwait(false))
                    throw DuplicateKey.OfNewRow(each.Table, each.Index, each.Row, run.Context);
                latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
            }

            if (isShared)
                run.Transaction.UnchangedRanges.Add((range, latest.ReadAt));
        }
    }

    /// <summary>Waits for the open transactions that delete or change the entries' rows, and returns whether none of them did.</summary>
    private static async ValueTask<bool> AreKeptAsync(
        KeyEvent each, KeyValuePair<byte[], byte[]>[] entries, StoreView seenIn, StatementRun run)
    {
        KeyToLock[] rows = Array.ConvertAll(entries, entry => new KeyToLock(each.Table,
            new RowLockItem(each.Table.Storage.RowKeyOf(each.Index, entry.Key, entry.Value), RowLockLevel.Writer, RowLockKeep.Never)));
        RowLockResult[] now = await run.Transaction.Rows
            .LockAsync(rows, Timestamp.Max, knowsValues: false, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false);
        byte[]?[] seen = await seenIn.GetManyAsync([.. rows.Select(static row => (ReadOnlyMemory<byte>)row.Item.Key)], run.Cancellation)
            .ConfigureAwait(false);
        return seen.Zip(now).All(static row => row.First.AsSpan().SequenceEqual(row.Second.Value));
    }

    private static bool IsExempt(KeyEvent each) => each.Index.IsExclusion || IsExempt(each.Table.Storage.LayoutOf(each.Index), each.Row);

    /// <summary>Checks a newly built index for duplicates.</summary>
    public static async ValueTask CheckAllAsync(
        Table table, TableIndex index, RowSnapshot snapshot, EvaluationContext evaluation, CancellationToken cancellationToken)
    {
        IndexLayout layout = table.Storage.LayoutOf(index);
        int[] places = [.. Enumerable.Range(0, table.Columns.Count)];
        SqlValue[] row = new SqlValue[places.Length];
        byte[] last = [];
        await foreach ((byte[] key, byte[] value) in snapshot.ScanAsync(RowSnapshot.RangeOf(table, layout.Prefix), cancellationToken)
            .ConfigureAwait(false))
        {
            byte[] columns = layout.ColumnsOfEntry(key).ToArray();
            if (columns.AsSpan().SequenceEqual(last))
            {
                // An entry shows which columns are null. Only the row has the value of one such as citext or an array.
                layout.Read(key, value, places, row);
                if (!IsExempt(layout, row))
                {
                    (byte[] rowKey, byte[] stored) =
                        (await snapshot.FindAsync([layout.RowKeyOf(key, value)], cancellationToken).ConfigureAwait(false))[0];
                    throw DuplicateKey.OfNewIndex(table, index, await new LargeValueReader(snapshot, cancellationToken)
                        .ReadAsync(table, rowKey, stored, layout.DependsOn).ConfigureAwait(false), evaluation);
                }
            }

            last = columns;
        }
    }

    private static bool IsExempt(IndexLayout layout, SqlValue[] row) =>
        !layout.Index.IsNullsNotDistinct && Array.Exists(layout.Ordinals, ordinal => row[ordinal].IsNull);
}
