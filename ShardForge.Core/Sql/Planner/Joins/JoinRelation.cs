using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A node of the join graph: a FROM item, or a filter with subqueries. Such a filter is expensive, so the planner chooses its position as
/// it does for a join.
/// </summary>
internal sealed class JoinRelation(int number, JoinItem? item)
{
    public RelationSet Self { get; } = RelationSet.Of(number);

    /// <summary>The FROM item, or null for a filter step that only checks <see cref="On"/>.</summary>
    public JoinItem? Item => item;

    /// <summary>The semi-join or anti-join whose subquery is the item, or null for any other relation.</summary>
    public SemiJoinItem? Semi { get; init; }

    /// <summary>The relations whose rows that semi-join or anti-join tests.</summary>
    public RelationSet Tested { get; set; }

    /// <summary>Whether this is the inner side of a left join or an anti-join, whose join conditions are <see cref="On"/>.</summary>
    public bool IsOuter { get; init; }

    public List<BoundExpression> On { get; init; } = [];

    /// <summary>The subqueries in <see cref="On"/>.</summary>
    public List<Subquery> Queries { get; set; } = [];

    /// <summary>The conditions that <see cref="ScanCalls"/> has moved here, each with the calls and subqueries to run before it.</summary>
    public List<(BoundExpression Condition, List<Subquery> Queries)> Calls { get; } = [];

    /// <summary>Whether the item has LATERAL references to other relations, so that only a nested loop can join it.</summary>
    public bool IsLateral { get; set; }

    /// <summary>The relations that must be joined before this relation.</summary>
    public RelationSet Required { get; set; }

    /// <summary>The WHERE and inner join conditions that read this relation, each with the set of relations that it reads.</summary>
    public List<(BoundExpression Condition, RelationSet Reads)> Edges { get; } = [];

    /// <summary>The relations that share a condition with this relation.</summary>
    public RelationSet Neighbours { get; set; }

    public bool CanBeFirst => Item is not null && !IsOuter && Required.IsEmpty;
}
