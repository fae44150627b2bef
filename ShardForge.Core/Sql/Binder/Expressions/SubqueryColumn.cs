using ShardForge.Sql.Binder.Subqueries;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// The expression that defines an output column of a subquery in FROM. <paramref name="Table"/> is the subquery as the outer query sees it.
/// </summary>
internal sealed record SubqueryColumn(BoundExpression Value, IMergeableQuery Query, ScopeTable Table);
