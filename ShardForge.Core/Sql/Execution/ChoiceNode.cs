using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>Runs one of two steps that give the same rows: which is the quicker one depends on a value that the plan does not know.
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
        catch (Language.SqlException)
        {
            // That step checks the conditions as they were written, and meets the error if a row comes so far.
            return whenTrue;
        }
    }
}
