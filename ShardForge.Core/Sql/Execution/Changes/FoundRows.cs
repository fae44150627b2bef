using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>The rows that a statement is about to change: all of them are found before the first is changed, and each counts once,
/// whatever it was joined with.</summary>
internal static class FoundRows
{
    public static async ValueTask<List<SqlValue[]>> ReadAsync(PlanNode source, int keySlot, int valueSlot, StatementRun run,
        SqlValue[] seed)
    {
        if (source is TableScanNode { IsPureLookup: true } lookup && run is { Store: not CommonTables.PendingStore, Profile: null })
            return await ReadOneAsync(lookup, run, seed).ConfigureAwait(false) is { } only ? [only] : [];
        using StatementMemory.Share memory = run.Memory.Open();
        List<SqlValue[]> found = await source.ReadAllAsync(run, seed, memory).ConfigureAwait(false);
        if (run.Store is CommonTables.PendingStore pending)
            found.RemoveAll(row => pending.HasChanged(row[keySlot].Bytes));
        if (found.Count > 1)
        {
            HashSet<byte[]> seen = new(ByteOrder.Instance);
            found.RemoveAll(row => !seen.Add(row[keySlot].Bytes));
        }

        if (found.Count > 0)
            await LockRowsNode.LockAsync(found, keySlot, valueSlot, run).ConfigureAwait(false);
        return found;
    }

    /// <summary>Of a look-up by the primary key; null: no row is found.</summary>
    public static async ValueTask<SqlValue[]?> ReadOneAsync(TableScanNode lookup, StatementRun run, SqlValue[] seed)
    {
        if (lookup.SingleKeyOf(run, seed) is not { } key)
            return null;

        // Without a filter, it is enough to know that the row is there: its lock brings its value.
        ReadOnlyMemory<byte>[] keys = [key];
        byte[]? peeked = lookup.HasFilter || run.IsInner ? null : run.Store.Peek(key);
        byte[]? value = peeked ?? (await run.Store.GetManyAsync(keys, run.Cancellation).ConfigureAwait(false))[0];
        SqlValue[]? row = value is null ? null : lookup.RowOf(key, value, run, seed);
        if (row is null || !run.Store.LocksRows)
            return row;
        byte[]? newest = (await run.Store.GetToWriteAsync(keys, run.Cancellation).ConfigureAwait(false))[0];
        if (newest is not null && newest.AsSpan().SequenceEqual(value))
            return row;
        if (newest is null && peeked is not null)
            await run.Store.UnlockAsync(key).WaitAsync(run.Cancellation).ConfigureAwait(false);

        // Others queue for the row while this statement holds it, and beginning again by an exception takes longer than the statement.
        // The lock has the newest value, which is that of the new snapshot. A statement around this one has read from the old one.
        if (run.IsInner || !await run.Store.TryRenewSnapshotAsync(run.Cancellation).ConfigureAwait(false))
            throw new StatementOutdatedException();
        return newest is null ? null : lookup.RowOf(key, newest, run, seed);
    }
}
