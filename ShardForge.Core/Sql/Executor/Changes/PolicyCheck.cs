using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>A condition of row-level security. <paramref name="Name"/> is null for the union of the permissive policies.</summary>
internal sealed record BoundPolicy(string? Name, BoundExpression Condition, IReadOnlyList<Subquery> Steps);

/// <summary>Fails a statement if a row violates the policies of its table.</summary>
/// <remarks><paramref name="oldRow"/> is how the error names an existing row, or null if new rows are checked.</remarks>
internal sealed class PolicyCheck(string table, IReadOnlyList<BoundPolicy> policies, string? oldRow)
{
    public bool ReadsTables { get; } = policies.Any(static policy => policy.Steps.Count > 0);

    /// <summary>Checks the row whose columns are in the slots of <paramref name="shown"/>.</summary>
    public async ValueTask CheckAsync(SqlValue[] shown, StatementRun run)
    {
        foreach (BoundPolicy policy in policies)
        {
            await SubqueryNode.ComputeAsync(policy.Steps, shown, run).ConfigureAwait(false);
            if (policy.Condition.Evaluate(shown, run) is { IsNull: false, Boolean: true })
                continue;
            string which = (policy.Name is null ? "" : $" \"{policy.Name}\"") + (oldRow is null ? "" : " (USING expression)");
            throw AccessErrors.Denied($"{oldRow ?? "new row"} violates row-level security policy{which} for table \"{table}\"");
        }
    }
}
