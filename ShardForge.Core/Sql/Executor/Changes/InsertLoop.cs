using System.Runtime.ExceptionServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Writes the rows of an INSERT in batches, and makes it fail at the same row as if they were written one by one.</summary>
/// <remarks>
/// If the third row is a duplicate, the first two still go through the check option and RETURNING, whose errors would have come first.
/// </remarks>
internal static class InsertLoop
{
    /// <summary>Writes a batch and returns the rows for RETURNING. If it fails, it may leave those before the error in a list.</summary>
    public delegate ValueTask<List<SqlValue[]>> WriteBatch(List<SqlValue[]> batch, List<SqlValue[]>? beforeError);

    public static async IAsyncEnumerable<List<SqlValue[]>> RunAsync(
        InsertNode insert, IAsyncEnumerable<List<SqlValue[]>> source, StatementRun run, int batchRows, WriteBatch write)
    {
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            for (int first = 0; first < rows.Count; first += batchRows)
            {
                List<SqlValue[]> batch = rows.GetRange(first, Math.Min(batchRows, rows.Count - first));
                List<SqlValue[]>? written = insert.OutputMayFail ? [] : null;
                ExceptionDispatchInfo? failure = null;
                try
                {
                    written = await write(batch, written).ConfigureAwait(false);
                }
                catch (SqlException error)
                {
                    failure = ExceptionDispatchInfo.Capture(error);
                }

                if (written is { Count: > 0 })
                    yield return written;
                failure?.Throw();
                await run.Transaction.EndBatchAsync(run.Cancellation).ConfigureAwait(false);
            }
        }
    }
}
