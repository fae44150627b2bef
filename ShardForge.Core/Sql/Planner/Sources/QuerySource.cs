using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>A bound query that can be planned again with pushed-down conditions or a row goal.</summary>
internal abstract class QuerySource : IMergeableQuery
{
    public abstract AccessPath Whole { get; }

    public bool HasWith { get; set; }

    public virtual bool CanBePulledUp => false;

    public virtual bool IsOwned(int slot) => false;

    public virtual List<Subquery> StepsOf(BoundExpression column) => [];

    /// <summary>Whether the query <see cref="CanBePulledUp"/> and is only a filtered scan of one table.</summary>
    public virtual bool FiltersOneTable => false;

    /// <summary>Whether a row stands for several equal ones that may differ in form, so that another plan may show another form.</summary>
    public virtual bool ChoosesAmongEquals => false;

    /// <summary>Returns whether PostgreSQL's planner would prove that the query has no rows.</summary>
    public virtual bool IsKnownEmpty(ConstantFoldingEffects constants) => false;

    /// <summary>Returns whether a condition on the query's columns can be pushed down without changing the result.</summary>
    public abstract bool Accepts(BoundExpression expression, bool isCondition);

    /// <summary>
    /// Plans the query with additional conditions and a row goal. Returns null if filtering <see cref="Whole"/> is the better plan.
    /// </summary>
    public abstract AccessPath? PushDown(IReadOnlyList<BoundExpression> conditions, RowGoal goal);

    /// <summary>Returns the same query with a different select list.</summary>
    /// <returns>The new query, or null if it would not eliminate any subquery.</returns>
    public virtual QuerySource? WithColumns(List<OutputColumn> columns) => null;

    public virtual ColumnEstimate? Describe(BoundExpression column) => null;
}
