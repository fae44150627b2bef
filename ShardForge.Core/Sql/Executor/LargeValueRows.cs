using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;

namespace ShardForge.Sql.Executor;

/// <summary>Finishes the rows that a scan could neither filter nor return, because they have an <see cref="UnreadValue"/>.</summary>
internal static class LargeValueRows
{
    private const int VectorRowsAtOnce = 64;

    /// <summary>Reads the large values of a row, each only when a condition needs it, or an operator once the row has passed.</summary>
    /// <returns>The row, or null if the filter rejects it. A row without unread values has been filtered already.</returns>
    public static ValueTask<SqlValue[]?> FinishAsync(SqlValue[]? row, RowDecoder decoder, BoundExpression[] filter, StatementRun run) =>
        row is null || !HasUnread(row, decoder) ? new(row) : CompleteAsync(row, decoder, filter, run);

    // The unread values of an outer row say nothing about this scan.
    private static bool HasUnread(SqlValue[] row, RowDecoder decoder) =>
        Array.Exists(decoder.Stored, field => UnreadValue.Is(row[field.Slot]));

    private static async ValueTask<SqlValue[]?> CompleteAsync(
        SqlValue[] row, RowDecoder decoder, ArraySegment<BoundExpression> filter, StatementRun run)
    {
        await run.YieldIfDue();
        foreach (BoundExpression condition in filter)
        {
            await LargeValueOperands.LoadAsync(condition, row, run).ConfigureAwait(false);
            if (!FilterNode.Holds([condition], row, run))
                return null;
        }

        if (!HasUnread(row, decoder))
            return row;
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
        bool hasVectors = Array.Exists(decoder.Stored, static field => field.Type.Format is EmbeddingFormat);
        foreach (SqlValue[][] some in rows.Chunk(hasVectors ? VectorRowsAtOnce : 1))
        {
            List<(SqlValue[] Row, int? Passed)> begun = await BeginAsync(some, decoder, filter, run).ConfigureAwait(false);
            foreach ((SqlValue[] unread, int? passed) in begun)
            {
                // The values go into a copy, or the source would keep those of all its rows in memory.
                SqlValue[]? row = passed is not { } done ? unread
                    : await CompleteAsync([.. unread], decoder, new(filter, done, filter.Length - done), run).ConfigureAwait(false);
                if (row is null)
                    continue;
                batch.Add(row);
                if ((bytes += StatementMemory.SizeOf(row)) < PlanNode.BatchBytesMax)
                    continue;
                yield return batch;
                (batch, bytes) = ([], 0);
            }
        }

        if (batch.Count > 0)
            yield return batch;
    }

    /// <summary>Applies the first conditions, which need no large value, and reads the vectors of the remaining rows together.</summary>
    /// <returns>Copies of those rows, each with the number of conditions that it has passed, or with null if it is finished.</returns>
    private static async ValueTask<List<(SqlValue[] Row, int? Passed)>> BeginAsync(
        SqlValue[][] rows, RowDecoder decoder, BoundExpression[] filter, StatementRun run)
    {
        List<(SqlValue[] Row, int? Passed)> begun = new(rows.Length);
        int passedMin = filter.Length;
        foreach (SqlValue[] row in rows)
        {
            (bool isUnread, bool holds, int passed) = (HasUnread(row, decoder), true, 0);
            while (isUnread && holds && passed < filter.Length && !LargeValueOperands.MayNeedUnread(filter[passed], row))
                holds = FilterNode.Holds([filter[passed++]], row, run);
            if (!holds)
                continue;
            begun.Add(([.. row], isUnread ? passed : null));
            passedMin = isUnread ? Math.Min(passedMin, passed) : passedMin;
        }

        // A value that is left to the result is read by itself, which is too slow where that needs a request.
        bool isRemote = (run.Context.Server?.Session as IRowsSession)?.Engine.Locality.Current.Remote > 0;
        int[] slots = [.. decoder.Stored.Where(static field => field.Type.Format is EmbeddingFormat).Select(static field => field.Slot)
            .Where(slot => isRemote || decoder.LargeValues?.StaysUnread(slot) != true
                || SlotFinder.All(filter[passedMin..]).Contains(slot))];
        if (slots.Length > 0)
        {
            await run.LargeValues.LoadShortAsync(begun.Select(static each => each.Row), slot => slots.Contains(slot))
                .ConfigureAwait(false);
        }

        return begun;
    }
}
