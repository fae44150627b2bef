using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>A bound query that can be planned again for a reader who wants only some of its rows.</summary>
internal abstract class QuerySource
{
    public abstract Access Whole { get; }

    public bool HasWith { get; set; }

    /// <summary>PostgreSQL puts its expressions in the place of its columns. Known once the whole statement is bound.</summary>
    public virtual bool IsPlain => false;

    /// <summary>It <see cref="IsPlain"/>, and is no more than a table with a condition.</summary>
    public virtual bool FiltersOneTable => false;

    /// <summary>PostgreSQL's planner sees that it has no rows.</summary>
    public virtual bool IsKnownEmpty(ConstantChoices constants) => false;

    /// <summary>Whether filtering by an expression over its columns gives the same rows early as it does at the end.</summary>
    public abstract bool Accepts(BoundExpression expression);

    /// <returns>Null: the reader does better to filter <see cref="Whole"/>.</returns>
    public abstract Access? Narrow(IReadOnlyList<BoundExpression> conditions, RowGoal goal);

    /// <summary>The same rows with these values in the place of its columns.</summary>
    /// <returns>Null: that would spare no inner query.</returns>
    public virtual QuerySource? Showing(List<OutputColumn> columns) => null;

    public virtual ColumnEstimate? Describe(BoundExpression column) => null;
}
