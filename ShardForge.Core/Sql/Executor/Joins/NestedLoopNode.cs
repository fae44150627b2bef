using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// A nested loop join: runs the right side for each left row, with that row as its seed. This also implements index lookups and LATERAL.
/// </summary>
/// <remarks>If <paramref name="isOuter"/> is true, unmatched left rows are returned with NULLs on the right.</remarks>
internal sealed class NestedLoopNode(PlanNode left, PlanNode right, bool isOuter) : PlanNode
{
    /// <summary>Whether the left side returns at most one row, so that the join's rows are simply those of the right side.</summary>
    public bool RunsOnce { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [left, right];

    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => isOuter ? "Nested Loop Left Join" : "Nested Loop";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        JoinAsync(left.ReadAsync(run, seed), isInAnyOrder: false, run);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) => RunsOnce
        ? left.ReadAsync(run, seed).SelectMany(static rows => rows).SelectMany((row, index) =>
        {
            Invariant.Check(index == 0 && !isOuter);
            return right.ReadThroughAsync(stage, run, row);
        })
        : stage.ApplyAsync(JoinAsync(left.ReadInAnyOrderAsync(run, seed), isInAnyOrder: true, run), run);

    private async IAsyncEnumerable<List<SqlValue[]>> JoinAsync(
        IAsyncEnumerable<List<SqlValue[]>> outer, bool isInAnyOrder, StatementRun run)
    {
        await foreach (List<SqlValue[]> rows in outer.ConfigureAwait(false))
        {
            if (right is TableScanNode { IsKeyLookup: true } table)
            {
                if (await table.JoinEachAsync(run, rows, isOuter).ConfigureAwait(false) is { Count: > 0 } found)
                    yield return found;
                continue;
            }

            List<SqlValue[]> joined = [];
            foreach (SqlValue[] row in rows)
            {
                await run.YieldIfDue();
                int? before = joined.Count;     // null once a batch with matches has been returned
                AdaptiveLookupNode? lookup = right as AdaptiveLookupNode;
                if (lookup?.TryAddMatches(run, row, isInAnyOrder, joined) != true)
                {
                    IAsyncEnumerable<List<SqlValue[]>> inner =
                        isInAnyOrder && lookup is not null ? right.ReadInAnyOrderAsync(run, row) : right.ReadAsync(run, row);
                    await foreach (List<SqlValue[]> matches in inner.ConfigureAwait(false))
                    {
                        joined.AddRange(matches);
                        if (joined.Count < BatchRowsMax)
                            continue;
                        yield return joined;
                        (joined, before) = ([], null);
                    }
                }

                if (isOuter && joined.Count == before)
                    joined.Add(row);
                if (joined.Count < BatchRowsMax)
                    continue;
                yield return joined;
                joined = [];
            }

            if (joined.Count > 0)
                yield return joined;
        }
    }
}
