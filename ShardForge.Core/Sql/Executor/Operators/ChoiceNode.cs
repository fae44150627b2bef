using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Chooses at run time between two plans that return the same rows. The faster plan depends on a parameter value that the planner does not
/// know.
/// </summary>
internal sealed class ChoiceNode(BoundExpression test, PlanNode whenTrue, PlanNode otherwise) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [otherwise, whenTrue];

    public override IEnumerable<BoundExpression?> Reads => [test];

    public override string Describe() => "One of";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        Choose(run, seed).ReadAsync(run, seed);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        Choose(run, seed).ReadThroughAsync(stage, run, seed);

    private PlanNode Choose(StatementRun run, SqlValue[] seed)
    {
        try
        {
            return test.Evaluate(seed, run) is { IsNull: false, Boolean: true } ? whenTrue : otherwise;
        }
        catch (SqlException)
        {
            // The general plan checks the original conditions, and raises the error itself if a row gets that far.
            return whenTrue;
        }
    }
}
