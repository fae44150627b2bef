using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Joins;

/// <summary>Finds the rows that belong to an outer row: directly at first, and in a hash table once that would have been cheaper.</summary>
/// <remarks>This is the ski-rental rule: after <paramref name="directRunsMax"/> runs the direct way has cost as much as reading
/// <paramref name="all"/> once. So neither a correlated subquery nor a nested loop with a wrong estimate takes quadratic time.
/// <paramref name="all"/> depends on no outer row, so its table serves until the statement ends.</remarks>
internal sealed class AdaptiveLookupNode(PlanNode direct, long directRunsMax, JoinSide all, BoundExpression[] keys,
    IReadOnlyList<BoundExpression> conditions) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [direct, all.Node];

    public AdaptiveLookupNode WithDirect(PlanNode other) => new(other, directRunsMax, all, keys, conditions);

    public override string Describe() => $"Adaptive Lookup (hashed after {directRunsMax})";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        State? state = run.FindResult<State>(this);
        if (state is null)
            run.KeepResult(this, state = new State());
        return state.Runs++ < directRunsMax ? direct.ReadAsync(run, seed) : ProbeAsync(state, run, seed);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ProbeAsync(State state, StatementRun run, SqlValue[] seed)
    {
        JoinTable table = state.Table ??= await JoinTable.BuildAsync(all, keepsNullKeys: false, run, seed).ConfigureAwait(false);
        SqlValue[] key = new SqlValue[keys.Length];
        if (table.Count == 0 || !JoinTable.TryEvaluate(keys, seed, run, key))
            yield break;

        // Batches start small: EXISTS and LIMIT stop after the first.
        int batchRows = 1;
        List<SqlValue[]> rows = [];
        SqlValue[]? row = null;
        foreach (SqlValue[] entry in table.Find(key))
        {
            table.CopyTo(entry, row ??= Copy(seed));
            if (!FilterNode.Holds(conditions, row, run))
                continue;
            rows.Add(row);
            row = null;
            if (rows.Count < batchRows)
                continue;
            yield return rows;
            (rows, batchRows) = ([], Math.Min(batchRows * 8, BatchRowsMax));
        }

        if (rows.Count > 0)
            yield return rows;
    }

    private sealed class State : IDisposable
    {
        public long Runs { get; set; }

        public JoinTable? Table { get; set; }

        public void Dispose() => Table?.Dispose();
    }
}
