using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// A table's CHECK constraints when they call functions that run statements. <paramref name="steps"/> makes those calls for one row.
/// </summary>
internal sealed class AsyncChecks(PlanNode steps, RowConstraints rules)
{
    /// <summary>Checks a row. Runs before the row is written, so the functions do not see it.</summary>
    public async ValueTask CheckAsync(SqlValue[] values, SqlValue[] shown, StatementRun run)
    {
        await foreach (List<SqlValue[]> rows in steps.ReadAsync(run, shown).ConfigureAwait(false))
            rules.Check(values, rows[0], run);
    }
}
