using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>A step under CASE or COALESCE. It runs only for rows that reach its branch, and gives no row for the others.</summary>
internal sealed class GuardedNode(BoundExpression guard, PlanNode input) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => "Conditional";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        guard.Evaluate(seed, run) is { IsNull: false, Boolean: true }
            ? input.ReadAsync(run, seed) : AsyncEnumerable.Empty<List<SqlValue[]>>();
}
