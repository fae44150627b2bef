namespace ShardForge.Sql.Syntax.Tree;

/// <summary>PARTITION BY.</summary>
internal sealed record PartitionBy(int Position, string Strategy, IReadOnlyList<IndexItem> Keys) : SyntaxNode(Position);

/// <summary>
/// FOR VALUES or DEFAULT. <paramref name="Strategy"/> is <c>list</c>, <c>range</c>, <c>hash</c> or <c>default</c>. For a hash partition,
/// <paramref name="Values"/> has the modulus and the remainder. <paramref name="Upper"/> is the list after TO.
/// </summary>
internal sealed record PartitionValues(int Position, string Strategy, IReadOnlyList<Expression> Values, IReadOnlyList<Expression> Upper)
    : SyntaxNode(Position);

/// <summary>PARTITION OF. The partition's own defaults and constraints are given as the actions that add them.</summary>
internal sealed record PartitionOf(ObjectName Parent, PartitionValues Bound, IReadOnlyList<AlterAction> Actions);

/// <summary>ATTACH PARTITION. <paramref name="Bound"/> is null for an index.</summary>
internal sealed record AttachPartition(int Position, ObjectName Name, PartitionValues? Bound) : AlterAction(Position);

internal sealed record DetachPartition(int Position, ObjectName Name, bool IsConcurrent, bool IsFinalize) : AlterAction(Position);

/// <summary>INHERIT, or NO INHERIT if <paramref name="IsAdded"/> is false.</summary>
internal sealed record SetParent(int Position, ObjectName Name, bool IsAdded) : AlterAction(Position);
