using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Ctes;

/// <summary>
/// Evaluates a recursive CTE. Runs the non-recursive term once, and then the recursive term over the previous iteration's rows until it
/// returns none.
/// </summary>
/// <remarks>
/// The recursive term reads those rows through <paramref name="working"/>. Unless <paramref name="isAll"/> is true (UNION ALL), duplicate
/// rows are discarded, so a cycle terminates.
/// </remarks>
internal sealed class RecursiveUnionNode(
    PlanNode first, PlanNode next, WorkTableScanNode working, IReadOnlyList<BoundExpression> columns, bool isAll) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [first, next];

    public WorkTableScanNode Working => working;

    public override string Describe() => "Recursive Union";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        HashSet<SqlValue[]>? seen = isAll ? null : new(new RowComparer(columns.Select(static column => column.Type)));
        PlanNode source = first;
        while (true)
        {
            using StatementMemory.Share step = run.Memory.Open();
            List<SqlValue[]> rows = await source.ReadAllAsync(run, seed, step).ConfigureAwait(false);
            if (seen is not null)
                rows.RemoveAll(row => !IsNew(row, seen, memory, run));
            if (rows.Count == 0)
                yield break;
            yield return [.. rows];
            await run.YieldIfDue(16 + rows.Count);
            run.KeepResult(working, rows);
            source = next;
        }
    }

    private bool IsNew(SqlValue[] row, HashSet<SqlValue[]> seen, StatementMemory.Share memory, StatementRun run)
    {
        SqlValue[] key = RowComparer.KeyOf(columns, row, run);
        if (!seen.Add(key))
            return false;
        memory.Add(key);
        return true;
    }
}

/// <summary>Scans the working table: the rows of a recursive CTE's previous iteration, or the rows of a MERGE branch.</summary>
internal sealed class WorkTableScanNode(string name) : PlanNode
{
    public override string Describe() => $"WorkTable Scan on {name}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await default(ValueTask).ConfigureAwait(false);
        yield return [.. run.FindResult<List<SqlValue[]>>(this)!];
    }
}
