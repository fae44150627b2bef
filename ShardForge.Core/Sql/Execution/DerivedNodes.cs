using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>An inner query as a table: the values of its result go to the places that its columns have in the outer one.</summary>
internal sealed class DerivedNode(PlanNode input, IReadOnlyList<BoundExpression> values, ScopeTable names) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => $"Subquery Scan on {names.Name}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            List<SqlValue[]> outer = new(rows.Count);
            foreach (SqlValue[] row in rows)
            {
                // Not the inner row itself: another use of the same query may have it too.
                SqlValue[] copy = Copy(seed);
                for (int i = 0; i < values.Count; i++)
                {
                    if (names.Columns[i].UsedSlot is >= 0 and int slot)
                        copy[slot] = values[i].Evaluate(row, run);
                }

                outer.Add(copy);
            }

            yield return outer;
        }
    }
}

/// <summary>Queries one below the other: UNION ALL. Each puts its values into the same places.</summary>
internal sealed class AppendNode(IReadOnlyList<PlanNode> inputs) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => inputs;

    public override string Describe() => "Append";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        foreach (PlanNode input in inputs)
        {
            await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
                yield return rows;
        }
    }
}
