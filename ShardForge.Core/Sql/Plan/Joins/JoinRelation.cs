using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>What one step of a join order adds: an item, or conditions with inner queries, which are too dear to check anywhere.</summary>
internal sealed class JoinRelation(int number, JoinItem? item)
{
    public RelationSet Self { get; } = RelationSet.Of(number);

    /// <summary>Null: the step only checks <see cref="On"/>.</summary>
    public JoinItem? Item => item;

    /// <summary>The nullable side of a left join, matched by <see cref="On"/>.</summary>
    public bool IsOuter { get; init; }

    public List<BoundExpression> On { get; init; } = [];

    /// <summary>The inner queries of <see cref="On"/>.</summary>
    public List<Subquery> Queries { get; set; } = [];

    /// <summary>It reads other relations by itself, so only a nested loop can join it.</summary>
    public bool IsLateral { get; set; }

    /// <summary>Must be joined before it.</summary>
    public RelationSet Required { get; set; }

    /// <summary>The conditions of WHERE and of inner joins that read it, each with all relations that it reads.</summary>
    public List<(BoundExpression Condition, RelationSet Reads)> Edges { get; } = [];

    /// <summary>All relations that share a condition with it.</summary>
    public RelationSet Neighbours { get; set; }

    public bool CanBeFirst => Item is not null && !IsOuter && Required.IsEmpty;
}
