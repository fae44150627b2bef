using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>An INSERT, UPDATE or DELETE under a cursor. As in PostgreSQL, the first FETCH takes its snapshot and runs it whole.</summary>
internal static class CursorChange
{
    public static CursorSource CreateSource(StatementPlan plan, SqlValue[] parameters, Func<CancellationToken, StatementRun> createRun) =>
        new(createRun, run => RunAsync(plan, parameters, run)) { Writes = true, RunsWhole = true };

    /// <summary>Keeps DDL away from the partitions at OPEN, because the statement cannot be planned again at FETCH.</summary>
    /// <returns>False if one has changed already.</returns>
    public static async ValueTask<bool> TryLockPartitionsAsync(
        TransactionStore store, StatementPlan plan, CancellationToken cancellationToken)
    {
        try
        {
            foreach (Table table in plan.TableLocks.Where(static each => each.Mode == TableLockMode.RowExclusive)
                .Select(each => plan.Catalog.FindTable(each.Id)).OfType<Table>().SelectMany(plan.Catalog.FamilyOf))
            {
                await store.Tables!.TakeAsync(new(table.Id, TableLockMode.RowExclusive), waits: true, cancellationToken)
                    .ConfigureAwait(false);
            }

            return true;
        }
        catch (StatementOutdatedException)
        {
            return false;
        }
    }

    private static async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementPlan plan, SqlValue[] parameters, StatementRun opened)
    {
        TransactionStore store = opened.Transaction;
        store.Tables!.BeginStatement();
        await store.BeginStatementAsync(opened.Cancellation).ConfigureAwait(false);
        await store.ReadCatalogAsync(store.Session!.Engine.Catalogs, onlyReads: false, opened.Cancellation).ConfigureAwait(false);
        await store.LockTablesAsync(plan, opened.Cancellation).ConfigureAwait(false);
        StatementRun run = opened.With(store).ForRoutine(plan, parameters, opened.Context);
        await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
            yield return rows;
    }
}
