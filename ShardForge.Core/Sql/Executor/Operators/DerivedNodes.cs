using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Scans a subquery in FROM: stores the subquery's output values in the slots that its columns have in the outer query.</summary>
internal sealed class SubqueryScanNode(PlanNode input, IReadOnlyList<BoundExpression> values, ScopeTable names) : PlanNode
{
    private bool? _isSteady;

    public override IReadOnlyList<PlanNode> Inputs => [input];

    /// <summary>Whether the input is a join into which the subquery was merged, so that its rows keep their other slots.</summary>
    public bool IsMerged { get; init; }

    // Computed lazily, because the used columns are known only after the whole statement is planned.
    private int[] Slots =>
        field ??= [.. names.Columns.Take(Values.Count()).Select(static column => column.FilledSlot).Where(static slot => slot >= 0)];

    private BoundExpression[] Used => field ??= [.. Values.Where((_, i) => names.Columns[i].FilledSlot >= 0)];

    private IEnumerable<BoundExpression> Values => values.Concat(names.InnerValuesAfter(values.Count));

    public override IEnumerable<BoundExpression?> Reads => [];

    public override IEnumerable<(int Slot, BoundExpression Value)> Assignments =>
        Values.Select((value, i) => (Slot: names.Columns[i].UsedSlot, value)).Where(static each => each.Slot >= 0);

    public override string Describe() => IsMerged ? "Project" : $"Subquery Scan on {names.Name}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        (BoundExpression[] used, int[] slots) = (Used, Slots);
        await foreach (List<SqlValue[]> rows in input.ReadForAsync(used, run, seed).ConfigureAwait(false))
        {
            List<SqlValue[]> outer = new(rows.Count);
            foreach (SqlValue[] row in rows)
            {
                // Use a new row, because another reference to the same CTE may share the subquery's row.
                SqlValue[] copy = IsMerged ? row : Copy(seed);
                for (int i = 0; i < slots.Length; i++)
                    copy[slots[i]] = used[i].Evaluate(row, run);
                outer.Add(copy);
            }

            yield return outer;
        }
    }

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        (_isSteady ??= PureExpressions.AreStable(Used))
            ? input.ReadThroughAsync(new ProjectStage(Used, Slots, IsMerged ? null : seed, stage), run, seed)
            : base.RunThroughAsync(stage, run, seed);
}

/// <summary>Concatenates its inputs, as UNION ALL does. All inputs store their values in the same slots.</summary>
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
