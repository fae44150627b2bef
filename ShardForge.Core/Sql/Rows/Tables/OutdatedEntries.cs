using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Enforces a unique index that is waiting to be rebuilt (<see cref="IndexLayout.IsOutdated"/>).</summary>
/// <remarks>
/// An old entry for <c>upper('µ')</c> has a different key than a new entry, so a lookup misses it, and the table is scanned instead. So
/// it is for the keys that an index would have with a writer's settings (<see cref="KeySettingsCheck.ScansForDuplicates"/>). The scan
/// reads the latest rows, because a writer of the same key may have committed while this one waited for the lock.
/// </remarks>
internal static class OutdatedEntries
{
    /// <summary>Waits for the other writers of each index that <see cref="IndexLayout.HasNodeKeys"/>, whose locks would not meet.</summary>
    public static async ValueTask LockCommonKeysAsync(Table table, List<KeyToLock> keys, IWriteRun run)
    {
        foreach (IndexLayout index in table.Storage.OutdatedUniqueIndexes.Select(table.Storage.LayoutOf))
        {
            if (!index.HasNodeKeys || !keys.Exists(key => index.RangeOf([]).ContainsOfNamespace(key.Item.Key)))
                continue;
            KeyToLock[] common = [new(table, new RowLockItem(index.CommonKey, RowLockLevel.Writer, RowLockKeep.Always))];
            await run.Transaction.Rows.LockAsync(common, Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation)
                .ConfigureAwait(false);

            // The tombstone makes writers that skip locks conflict.
            run.Transaction.Write(index.CommonKey, value: null);
        }
    }

    /// <summary>Corrects the lookup results to what they would be if the indexes had been rebuilt.</summary>
    public static async ValueTask CompleteAsync(
        Table table, IEnumerable<IndexLayout> outdated, List<KeyToLock> keys, RowLockResult[] results, IWriteRun run)
    {
        IndexLayout[] indexes = [.. outdated.Where(index => keys.Exists(key => index.RangeOf([]).ContainsOfNamespace(key.Item.Key)))];
        if (run.Context.Server is null || indexes.Length == 0)
            return;
        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        Dictionary<byte[], int> places = new(ByteOrder.Instance);
        for (int i = 0; i < keys.Count; i++)
            places[keys[i].Item.Key] = i;
        await foreach ((byte[] key, byte[] value) in latest.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions(), run.Cancellation)
            .ConfigureAwait(false))
        {
            await run.YieldIfDue(1);
            SqlValue[] row = await new LargeValueReader(latest, run.Cancellation)
                .ReadAsync(table, key, value, table.Storage.LargeValues.IsIndexed).ConfigureAwait(false);
            foreach (IndexLayout index in indexes)
            {
                if (index.EntryOf(row) is { } entry
                    && places.TryGetValue(entry.Key, out int place) && results[place].Outcome == RowLockOutcome.Absent)
                {
                    results[place] = new RowLockResult(RowLockOutcome.Present, entry.Value);
                }
            }
        }
    }
}
