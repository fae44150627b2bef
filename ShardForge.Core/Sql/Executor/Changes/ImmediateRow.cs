using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Computes the source of an insert without a wait, if it is one row of expressions and the transaction's id.</summary>
internal static class ImmediateRow
{
    public static bool CanCompute(PlanNode node) => node switch
    {
        SingleRowNode or ValuesNode { Rows.Count: 1 } => true,
        ProjectNode or AppendNode { Inputs.Count: 1 } => CanCompute(node.Inputs[0]),
        SubqueryNode steps => steps.Queries.All(static step => step.Query.Node is TransactionCallNode { ReturnsOwnId: true })
            && CanCompute(node.Inputs[0]),
        _ => false,
    };

    /// <returns>The row, or null if it needs the transaction's id and that is not assigned yet.</returns>
    public static SqlValue[]? TryCompute(PlanNode node, StatementRun run)
    {
        if (node is SingleRowNode or ValuesNode)
        {
            SqlValue[] seed = new SqlValue[run.Width];
            return (node as ValuesNode)?.RowOf(0, run, seed) ?? seed;
        }

        // Expressions are evaluated on the way back up, so none has been when this gives up.
        if ((node is SubqueryNode && run.Transaction.FullId is null) || TryCompute(node.Inputs[0], run) is not { } row)
            return null;
        foreach (Subquery step in (node as SubqueryNode)?.Queries ?? [])
            row[step.Slot] = TransactionCallNode.ValueOf(run.Transaction.FullId!.Value, ((TransactionCallNode)step.Query.Node).Type);
        foreach ((int slot, BoundExpression value) in (node as ProjectNode)?.Assignments ?? [])
            row[slot] = value.Evaluate(row, run);
        return row;
    }
}
