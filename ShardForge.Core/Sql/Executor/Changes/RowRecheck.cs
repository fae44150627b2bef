using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// A table whose rows a statement locks, and the slots that its columns, key and stored value occupy in the statement's row.
/// </summary>
internal sealed record LockedTable(Table Table, ScopeTable Names, int KeySlot, int ValueSlot)
{
    /// <summary>The leaves of a partitioned table by their oids, or null for any other table.</summary>
    public IReadOnlyDictionary<long, LockedTable>? Leaves { get; init; }

    /// <summary>The slot of a partitioned table's <c>tableoid</c>.</summary>
    public int OidSlot { get; init; } = -1;

    /// <summary>Returns the table that stores a row.</summary>
    public LockedTable Of(SqlValue[] row) => Leaves is null ? this : Leaves[row[OidSlot].Integer];

    /// <summary>Replaces the version that was read with another version of the stored row.</summary>
    public async ValueTask ReplaceVersionAsync(LockedRow newest, SqlValue[] row, StatementRun run) =>
        ReplaceVersion(newest.Key, newest.Value!, row, await new LargeValueReader(run, newest.Written)
            .ReadAsync(Table, newest.Key, newest.Value!, ordinal => Names.Columns[ordinal].UsedSlot >= 0).ConfigureAwait(false));

    /// <summary>Does the same with a version whose columns are decoded.</summary>
    public void ReplaceVersion(byte[] key, byte[] value, SqlValue[] row, SqlValue[] columns)
    {
        for (int i = 0; i < columns.Length; i++)
        {
            if (Names.Columns[i].UsedSlot is >= 0 and int slot)
                row[slot] = columns[i];
        }

        Names.ComputeVirtual(row);
        if (Names.TransactionSlot is >= 0 and int xmin)
            row[xmin] = SqlValue.From((long)new RowReader(value).Transaction);
        (row[KeySlot], row[ValueSlot]) = (SqlValue.From(key), SqlValue.From(value));
    }
}

/// <summary>Conditions that depend on a locked row, each with the calls and subqueries to run before it.</summary>
/// <remarks>
/// For the conditions of an outer join, <paramref name="NullableSide"/> has the tables that are null-extended if the recheck fails.
/// </remarks>
internal sealed record RecheckStep(
    IReadOnlyList<(BoundExpression Condition, List<Subquery> Queries)> Checks, IReadOnlyList<ScopeTable>? NullableSide = null);

/// <summary>Checks a statement's conditions again for a row that was changed while the statement waited for it (R45).</summary>
/// <remarks>
/// This is PostgreSQL's EvalPlanQual. <c>update t set n = n + 1 where n &lt; 10</c> reads n = 5 and waits while another transaction commits
/// n = 6. The condition still holds, so it writes 7. The row stays joined to the same other rows, and subqueries read the statement's
/// snapshot. <paramref name="later"/> are the subqueries that compute values for a row that has passed.
/// </remarks>
internal sealed class RowRecheck(IReadOnlyList<RecheckStep> steps, IReadOnlyList<Subquery> later)
{
    // The conditions that are checked before anything with an effect.
    private BoundExpression[] FirstConditions => field ??= [.. steps.TakeWhile(static step => step.NullableSide is null)
        .SelectMany(static step => step.Checks)
        .TakeWhile(static check => check.Queries is [] && PureExpressions.AreStable([check.Condition]))
        .Select(static check => check.Condition)];

    /// <summary>The conditions, or null if subqueries run too.</summary>
    public IEnumerable<BoundExpression>? Reads => steps.SelectMany(static step => step.Checks) is var checks && later.Count == 0
        && checks.All(static check => check.Queries is []) ? checks.Select(static check => check.Condition) : null;

    public async ValueTask<bool> HoldsAsync(SqlValue[] row, StatementRun run)
    {
        foreach (RecheckStep step in steps)
        {
            foreach ((BoundExpression condition, List<Subquery> queries) in step.Checks)
            {
                await SubqueryNode.ComputeAsync(queries, row, run).ConfigureAwait(false);
                if (FilterNode.Holds([condition], row, run))
                    continue;
                if (step.NullableSide is null)
                    return false;
                SetNull(step.NullableSide, row);
                break;
            }
        }

        await SubqueryNode.ComputeAsync(later, row, run).ConfigureAwait(false);
        return true;
    }

    /// <summary>Whether the row fails a condition that can be checked without any effect, and so without a lock on the row.</summary>
    public bool FailsWithoutEffects(SqlValue[] row, StatementRun run)
    {
        try
        {
            return !FilterNode.Holds(FirstConditions, row, run);
        }
        catch (SqlException)
        {
            return false;       // the real check raises the error, if the statement reaches this row
        }
    }

    public static void SetNull(IEnumerable<ScopeTable> tables, SqlValue[] row)
    {
        foreach (ScopeColumn column in tables.SelectMany(static table => table.Columns).Where(static column => column.UsedSlot >= 0))
            row[column.UsedSlot] = SqlValue.Null;
    }
}
