using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Joins;

/// <summary>For each row of the left side, the right side is run: with an index that is a look-up, and LATERAL needs no more.</summary>
/// <remarks><paramref name="conditions"/>: of the left row; where they fail, nothing on the right belongs to it.
/// <paramref name="isOuter"/>: a left row to which nothing belongs stays, with NULLs on the right.</remarks>
internal sealed class NestedLoopNode(PlanNode left, PlanNode right, IReadOnlyList<BoundExpression> conditions, bool isOuter) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [left, right];

    public override string Describe() => isOuter ? "Nested Loop Left Join" : "Nested Loop";

    public override PlanNode InAnyOrder() => new NestedLoopNode(left.InAnyOrder(), right, conditions, isOuter);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in left.ReadAsync(run, seed).ConfigureAwait(false))
        {
            if (right is TableScanNode { IsKeyLookup: true } table && conditions.Count == 0)
            {
                List<SqlValue[]>[] each = await table.LookUpEachAsync(run, rows).ConfigureAwait(false);
                run.Profile?.Add(table, rows.Count, each.Sum(static matches => matches.Count));
                List<SqlValue[]> found = AddLonely(rows, each);
                if (found.Count > 0)
                    yield return found;
                continue;
            }

            List<SqlValue[]> joined = [];
            foreach (SqlValue[] row in rows)
            {
                await run.YieldIfDue();
                bool isAlone = true;
                if (FilterNode.Holds(conditions, row, run))
                {
                    await foreach (List<SqlValue[]> matches in right.ReadAsync(run, row).ConfigureAwait(false))
                    {
                        isAlone &= matches.Count == 0;
                        joined.AddRange(matches);
                        if (joined.Count < BatchRowsMax)
                            continue;
                        yield return joined;
                        joined = [];
                    }
                }

                if (isAlone && isOuter)
                    joined.Add(row);
            }

            if (joined.Count > 0)
                yield return joined;
        }
    }

    private List<SqlValue[]> AddLonely(List<SqlValue[]> rows, List<SqlValue[]>[] found)
    {
        List<SqlValue[]> joined = new(rows.Count);
        for (int i = 0; i < found.Length; i++)
        {
            joined.AddRange(found[i]);
            if (isOuter && found[i].Count == 0)
                joined.Add(rows[i]);
        }

        return joined;
    }
}
