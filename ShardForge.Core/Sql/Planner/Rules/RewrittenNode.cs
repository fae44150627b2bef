using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Rules;

/// <summary>Runs the queries into which rules have rewritten a statement.</summary>
/// <remarks>They share a snapshot, and each sees the writes of the earlier ones.</remarks>
internal sealed class RewrittenNode(IReadOnlyList<StatementPlan> queries, StatementPlan? main) : PlanNode
{
    public IReadOnlyList<StatementPlan> Queries => queries;

    /// <summary>The query whose rows are counted or returned, or null if the statement reports no rows.</summary>
    public StatementPlan? Main => main;

    public override IReadOnlyList<PlanNode> Inputs => [.. queries.Select(static query => query.Rows.Node)];

    public override string Describe() => "Rules";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        foreach (StatementPlan query in queries)
        {
            StatementRun own = run.With(run.View.AfterOwnWrites()).ForRoutine(query, run.Parameters, run.Context);
            own.Profile = run.Profile;
            await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(query, own).ConfigureAwait(false))
            {
                if (ReferenceEquals(query, main))
                    yield return rows;
            }
        }
    }
}
