using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Enforces WITH CHECK OPTION: fails the statement if a new row would not be visible in the view.</summary>
internal sealed class ViewCheckNode(PlanNode input, BoundExpression condition, string view) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => $"Check Option of {view}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            yield return rows.TrueForAll(row => condition.Evaluate(row, run) is { IsNull: false, Boolean: true }) ? rows
                : throw new SqlException(SqlState.WithCheckOptionViolation, $"new row violates check option for view \"{view}\"");
        }
    }
}
