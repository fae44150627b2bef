using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>UPDATE: changes the rows that it gets, each once, and gives them on as they are now.</summary>
/// <remarks><paramref name="keySlot"/>, <paramref name="valueSlot"/>: of the row in the store.</remarks>
internal sealed class UpdateNode(PlanNode source, RowUpdate update, int keySlot, int valueSlot) : PlanNode, IRowChange
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public Table Table => update.Table;

    public bool IsOfOneRow => source is TableScanNode { IsPureLookup: true } && update.Checks is null;

    public override string Describe() => $"Update on {update.Table.Name}";

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed)
    {
        if (await FoundRows.ReadOneAsync((TableScanNode)source, run, seed).ConfigureAwait(false) is not { } shown)
            return null;
        byte[] key = shown[keySlot].Bytes;
        SqlValue[] old = Table.Storage.Read(key, shown[valueSlot].Bytes), row = update.Compute(old, shown, run);
        TableWriter writer = new(Table, run);
        if (update.KeepsUniqueKeys)
        {
            writer.UpdateInPlace(key, old, row);
            return shown;
        }

        await writer.PrepareChangesAsync([old], [row]).ConfigureAwait(false);
        RowUpdate.Write(writer, key, old, row);
        return shown;
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> found = await FoundRows.ReadAsync(source, keySlot, valueSlot, run, seed).ConfigureAwait(false);
        TableWriter writer = new(update.Table, run);
        for (int first = 0; first < found.Count; first += BatchRowsMax)
        {
            List<SqlValue[]> shown = found.GetRange(first, Math.Min(BatchRowsMax, found.Count - first));
            List<SqlValue[]> olds = shown.ConvertAll(row => update.Table.Storage.Read(row[keySlot].Bytes, row[valueSlot].Bytes));
            List<SqlValue[]> rows = new(shown.Count);
            for (int i = 0; i < shown.Count; i++)
                rows.Add(update.Compute(olds[i], shown[i], run));
            await writer.PrepareChangesAsync(olds, rows).ConfigureAwait(false);
            for (int i = 0; i < shown.Count; i++)
            {
                if (update.Checks is { } checks)
                    await checks.CheckAsync(rows[i], shown[i], run).ConfigureAwait(false);
                RowUpdate.Write(writer, shown[i][keySlot].Bytes, olds[i], rows[i]);
            }

            yield return shown;
        }
    }
}

/// <summary>DELETE: takes away the rows that it gets, and gives them on as they were.</summary>
internal sealed class DeleteNode(PlanNode source, Table table, int keySlot, int valueSlot) : PlanNode, IRowChange
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public Table Table => table;

    public bool IsOfOneRow => source is TableScanNode { IsPureLookup: true };

    public override string Describe() => $"Delete on {table.Name}";

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed)
    {
        if (await FoundRows.ReadOneAsync((TableScanNode)source, run, seed).ConfigureAwait(false) is not { } shown)
            return null;
        SqlValue[] row = table.Storage.Read(shown[keySlot].Bytes, shown[valueSlot].Bytes);
        TableWriter writer = new(table, run);
        await writer.PrepareDeletesAsync([row]).ConfigureAwait(false);
        writer.Delete(shown[keySlot].Bytes, row);
        return shown;
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> found = await FoundRows.ReadAsync(source, keySlot, valueSlot, run, seed).ConfigureAwait(false);
        TableWriter writer = new(table, run);
        foreach (SqlValue[][] shown in found.Chunk(BatchRowsMax))
        {
            SqlValue[][] rows = Array.ConvertAll(shown, row => table.Storage.Read(row[keySlot].Bytes, row[valueSlot].Bytes));
            await writer.PrepareDeletesAsync(rows).ConfigureAwait(false);
            for (int i = 0; i < rows.Length; i++)
                writer.Delete(shown[i][keySlot].Bytes, rows[i]);
        }

        if (found.Count > 0)
            yield return found;
    }
}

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
            await run.Store.UnlockAsync(key).ConfigureAwait(false);

        // Others queue for the row while this statement holds it, and beginning again by an exception takes longer than the statement.
        // The lock has the newest value, which is that of the new snapshot.
        if (!await run.Store.TryRenewSnapshotAsync(run.Cancellation).ConfigureAwait(false))
            throw new StatementOutdatedException();
        return newest is null ? null : lookup.RowOf(key, newest, run, seed);
    }
}
