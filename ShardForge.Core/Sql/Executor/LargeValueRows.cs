using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Finishes the rows that a scan could neither filter nor return, because they have an <see cref="UnreadValue"/>.</summary>
internal static class LargeValueRows
{
    /// <summary>Reads the large values of a row, each only when a condition needs it, or an operator once the row has passed.</summary>
    /// <returns>The row, or null if the filter rejects it. A row without unread values has been filtered already.</returns>
    public static async ValueTask<SqlValue[]?> FinishAsync(SqlValue[]? row, RowDecoder decoder, BoundExpression[] filter, StatementRun run)
    {
        // The unread values of an outer row say nothing about this scan.
        if (row is null || !Array.Exists(decoder.Stored, field => UnreadValue.Is(row[field.Slot])))
            return row;
        await run.YieldIfDue();
        foreach (BoundExpression condition in filter)
        {
            await LargeValueOperands.LoadAsync(condition, row, run).ConfigureAwait(false);
            if (!FilterNode.Holds([condition], row, run))
                return null;
        }

        await run.LargeValues.LoadAsync(row, slot => decoder.Fills(slot) && decoder.LargeValues?.StaysUnread(slot) != true)
            .ConfigureAwait(false);
        foreach (StoredField field in decoder.Stored.Where(field => UnreadValue.Is(row[field.Slot])))
            await ((LargeValueUse)decoder.LargeValues!).LoadRangesAsync(field.Slot, row, run).ConfigureAwait(false);
        return row;
    }

    /// <summary>Finishes rows in their order, and no more of them at once than fill a batch.</summary>
    public static async IAsyncEnumerable<List<SqlValue[]>> FinishAllAsync(
        IEnumerable<SqlValue[]> rows, RowDecoder decoder, BoundExpression[] filter, StatementRun run)
    {
        (List<SqlValue[]> batch, long bytes) = ([], 0);
        foreach (SqlValue[] unread in rows)
        {
            // The values go into a copy, or the source would keep those of all its rows in memory.
            if (await FinishAsync([.. unread], decoder, filter, run).ConfigureAwait(false) is not { } row)
                continue;
            batch.Add(row);
            if ((bytes += StatementMemory.SizeOf(row)) < PlanNode.BatchBytesMax)
                continue;
            yield return batch;
            (batch, bytes) = ([], 0);
        }

        if (batch.Count > 0)
            yield return batch;
    }
}
