using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Execution.Joins;

/// <summary>The input of a join that is read into a table.</summary>
/// <remarks><paramref name="Tables"/>: tell which places of its rows are its own.</remarks>
internal sealed record JoinSide(PlanNode Node, BoundExpression[] Keys, IReadOnlyList<ScopeTable> Tables)
{
    private bool? _isSteady;

    public bool IsSteady => _isSteady ??= PureExpressions.AreSteady(Keys);

    /// <summary>Known only once the whole statement is planned.</summary>
    public int[] Places => field ??=
        [.. Tables.SelectMany(static table => table.Columns).Select(static column => column.FilledSlot).Where(static slot => slot >= 0)];
}
