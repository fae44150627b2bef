using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Enforces a unique index that is waiting to be rebuilt (<see cref="IndexLayout.IsOutdated"/>).</summary>
/// <remarks>
/// An old entry for <c>upper('µ')</c> has a different key than a new entry, so a lookup misses it, and the table is scanned instead. The
/// scan is skipped during a rolling upgrade, which can take long, and in which older nodes miss the new entries anyway. The rebuild reports
/// any duplicate from that period.
/// </remarks>
internal static class OutdatedEntries
{
    /// <summary>Corrects the lookup results to what they would be if the indexes had been rebuilt.</summary>
    public static async ValueTask CompleteAsync(Table table, List<KeyToLock> keys, RowLockResult[] results, IWriteRun run)
    {
        if (run.Context.Server is null)
            return;
        Dictionary<byte[], int> places = new(ByteOrder.Instance);
        for (int i = 0; i < keys.Count; i++)
            places[keys[i].Item.Key] = i;
        await foreach ((byte[] key, byte[] value) in run.View.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions(), run.Cancellation)
            .ConfigureAwait(false))
        {
            await run.YieldIfDue(1);
            SqlValue[] row = await new LargeValueReader(run.View, run.Cancellation)
                .ReadAsync(table, key, value, table.Storage.LargeValues.IsIndexed).ConfigureAwait(false);
            foreach (TableIndex index in table.Storage.OutdatedUniqueIndexes)
            {
                if (table.Storage.EntryOf(index, row) is { } entry
                    && places.TryGetValue(entry.Key, out int place) && results[place].Outcome == RowLockOutcome.Absent)
                {
                    results[place] = new RowLockResult(RowLockOutcome.Present, entry.Value);
                }
            }
        }
    }
}
