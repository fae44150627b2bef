namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// The expression that defines an output column of a subquery in FROM. <paramref name="Table"/> is the subquery as the outer query sees it.
/// </summary>
/// <remarks><c>CanBePulledUp</c> is asked late, because the answer for a CTE changes with its second reference.</remarks>
internal sealed record SubqueryColumn(BoundExpression Value, Func<bool> CanBePulledUp, ScopeTable Table);
