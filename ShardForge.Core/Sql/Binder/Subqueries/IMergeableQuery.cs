using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>What the binder needs to know of a subquery in FROM to look through it.</summary>
internal interface IMergeableQuery
{
    /// <summary>Whether PostgreSQL would replace its columns with their expressions. A CTE's second reference ends that.</summary>
    bool CanBePulledUp { get; }

    /// <summary>Returns whether a slot is a column of the subquery's own FROM clause.</summary>
    bool IsOwned(int slot);

    /// <summary>Returns the steps that an output column needs, in their order.</summary>
    List<Subquery> StepsOf(BoundExpression column);
}
