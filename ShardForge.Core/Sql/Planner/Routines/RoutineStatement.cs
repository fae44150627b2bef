using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Starts a routine's statement so that it can restart by itself.</summary>
/// <remarks>
/// A partition is locked when it gets its first row, and may have changed by then. The client's statement cannot restart for that,
/// because it may have returned rows or committed. So a change of partitions runs to its end under a savepoint before it returns a row.
/// </remarks>
internal static class RoutineStatement
{
    private const int RestartsMax = 1_000;

    /// <returns>The rows, or null if the statement has left nothing and must be planned again.</returns>
    public static ValueTask<IAsyncEnumerable<List<SqlValue[]>>?> TryStartAsync(StatementPlan plan, StatementRun run, int restarts) =>
        plan.WritesPartitions && restarts < RestartsMax ? TryRunAsync(plan, run) : new(ResultRows.ReadAsync(plan, run));

    private static async ValueTask<IAsyncEnumerable<List<SqlValue[]>>?> TryRunAsync(StatementPlan plan, StatementRun run)
    {
        IPlannerSession session = run.Context.Server!.SessionAs<IPlannerSession>();
        Action undo = run.Transaction.SetSavepoint() + session.RememberForRestart();
        IAsyncEnumerator<List<SqlValue[]>> batches =
            RowBuffer.ReadAllFirstAsync(ResultRows.ReadAsync(plan, run), run).GetAsyncEnumerator(CancellationToken.None);
        session.Notices.HoldCount++;
        try
        {
            return await batches.MoveNextAsync().ConfigureAwait(false) ? ResumeAsync(batches) : AsyncEnumerable.Empty<List<SqlValue[]>>();
        }
        catch (StatementOutdatedException)
        {
            undo();
            return null;
        }
        finally
        {
            session.Notices.HoldCount--;
        }
    }

    private static async IAsyncEnumerable<List<SqlValue[]>> ResumeAsync(IAsyncEnumerator<List<SqlValue[]>> batches)
    {
        await using (batches.ConfigureAwait(false))
        {
            do
                yield return batches.Current;
            while (await batches.MoveNextAsync().ConfigureAwait(false));
        }
    }
}
