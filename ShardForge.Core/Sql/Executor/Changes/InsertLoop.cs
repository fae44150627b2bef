using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Writes the rows of an INSERT in batches, and makes it fail at the same row as if they were written one by one (R111).</summary>
/// <remarks>
/// If the third row is a duplicate, the first two still go through the check option and RETURNING, whose errors would have come first.
/// </remarks>
internal static class InsertLoop
{
    /// <summary>Writes a batch and returns the rows for RETURNING. If it fails, it may leave those before the error in a list.</summary>
    public delegate ValueTask<List<SqlValue[]>> WriteBatch(List<SqlValue[]> batch, List<SqlValue[]>? beforeError);

    public static async IAsyncEnumerable<List<SqlValue[]>> RunAsync(
        InsertNode insert, IAsyncEnumerable<List<SqlValue[]>> source, InsertDraws? draws, int batchRows, WriteBatch write, StatementRun run)
    {
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            for (int first = 0; first < rows.Count; first += batchRows)
            {
                List<SqlValue[]> batch = rows.GetRange(first, Math.Min(batchRows, rows.Count - first));
                List<SqlValue[]>? written = insert.OutputMayFail ? [] : null;
                ExceptionDispatchInfo? failure = null;
                draws?.BeginBatch(batch);
                try
                {
                    written = await write(batch, written).ConfigureAwait(false);
                }
                catch (Exception error) when (error is SqlException or OperationCanceledException)
                {
                    failure = ExceptionDispatchInfo.Capture(error);
                    written = error is SqlException ? written : null;
                }

                draws?.EndBatch();
                SqlValue[]? failed = run.InsertedRow;
                if (draws is not null && insert.OutputMayFail)
                {
                    // The rows go on singly, so that an error above belongs to the last one.
                    foreach (SqlValue[] row in written ?? [])
                    {
                        run.PassedRow = (draws, row);
                        yield return [row];
                        run.PassedRow = null;
                    }
                }
                else if (written is { Count: > 0 })
                {
                    yield return written;
                }

                if (failure is not null && draws is not null)
                    await draws.GiveBackAsync(failed).ConfigureAwait(false);
                failure?.Throw();
            }
        }
    }

    /// <summary>Reads a statement's result. If that fails above an insert, the numbers of the rows after the last are given back.</summary>
    public static async IAsyncEnumerable<List<SqlValue[]>> GiveBackOnErrorAsync(IAsyncEnumerable<List<SqlValue[]>> result, StatementRun run)
    {
        IAsyncEnumerator<List<SqlValue[]>> batches = result.GetAsyncEnumerator(CancellationToken.None);
        await using ConfiguredAsyncDisposable ending = batches.ConfigureAwait(false);
        while (true)
        {
            try
            {
                if (!await batches.MoveNextAsync().ConfigureAwait(false))
                    break;
            }
            catch (Exception error) when (error is SqlException or OperationCanceledException && run.PassedRow is var (draws, row))
            {
                await draws.GiveBackAsync(row).ConfigureAwait(false);
                throw;
            }

            yield return batches.Current;
        }
    }
}
