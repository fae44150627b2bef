using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>An inner query as a table: the values of its result go to the places that its columns have in the outer one.</summary>
internal sealed class DerivedNode(PlanNode input, IReadOnlyList<BoundExpression> values, ScopeTable names) : PlanNode
{
    private bool? _isSteady;

    public override IReadOnlyList<PlanNode> Inputs => [input];

    // Which columns are used is known once the whole statement is planned.
    private int[] Slots =>
        field ??= [.. names.Columns.Take(values.Count).Select(static column => column.FilledSlot).Where(static slot => slot >= 0)];

    private BoundExpression[] Used => field ??= [.. values.Where((_, i) => names.Columns[i].FilledSlot >= 0)];

    public override IEnumerable<BoundExpression?> Reads => [];

    public override IEnumerable<(int Slot, BoundExpression Value)> Assignments =>
        values.Select((value, i) => (Slot: names.Columns[i].UsedSlot, value)).Where(static each => each.Slot >= 0);

    public override string Describe() => $"Subquery Scan on {names.Name}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        (BoundExpression[] used, int[] slots) = (Used, Slots);
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            List<SqlValue[]> outer = new(rows.Count);
            foreach (SqlValue[] row in rows)
            {
                // Not the inner row itself: another use of the same query may have it too.
                SqlValue[] copy = Copy(seed);
                for (int i = 0; i < slots.Length; i++)
                    copy[slots[i]] = used[i].Evaluate(row, run);
                outer.Add(copy);
            }

            yield return outer;
        }
    }

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        (_isSteady ??= PureExpressions.AreSteady(Used))
            ? input.ReadThroughAsync(new ProjectStage(Used, Slots, seed, stage), run, seed) : base.RunThroughAsync(stage, run, seed);
}

/// <summary>Queries one below the other: UNION ALL. Each puts its values into the same places.</summary>
internal sealed class AppendNode(IReadOnlyList<PlanNode> inputs) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => inputs;

    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => "Append";

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        inputs.ToAsyncEnumerable().SelectMany(input => input.ReadThroughAsync(stage, run, seed));

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        foreach (PlanNode input in inputs)
        {
            await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
                yield return rows;
        }
    }
}
