namespace ShardForge.Sql.Syntax.Tree;

/// <summary>
/// REPLICA IDENTITY. <paramref name="Kind"/> is the letter of <c>pg_class.relreplident</c>, and <paramref name="Index"/> is the name
/// after USING INDEX.
/// </summary>
internal sealed record SetReplicaIdentity(int Position, char Kind, string? Index) : AlterAction(Position);

/// <summary>CLUSTER ON, or SET WITHOUT CLUSTER if <paramref name="Index"/> is null.</summary>
internal sealed record SetClusterIndex(int Position, string? Index) : AlterAction(Position);

/// <summary>Sets <c>pg_index.indisready</c>, as a step of <see cref="UpdateCatalog"/>.</summary>
internal sealed record SetIndexReady(int Position, string Index, bool IsReady) : AlterAction(Position);

/// <summary>CLUSTER. Without <paramref name="Index"/> it uses the one that was named before.</summary>
internal sealed record ClusterTable(int Position, ObjectName? Table, string? Index) : Statement(Position);

/// <summary>A statement about extended statistics.</summary>
internal abstract record StatisticsStatement(int Position) : Statement(Position);

internal sealed record CreateStatistics(
    int Position, ObjectName? Name, bool IfNotExists, IReadOnlyList<string> Kinds, IReadOnlyList<Expression> Keys, ObjectName Table)
    : StatisticsStatement(Position);

/// <summary>
/// ALTER STATISTICS and COMMENT ON STATISTICS. The name of <paramref name="Change"/> is <c>name</c>, <c>schema</c>, <c>owner</c>,
/// <c>statistics</c> or <c>comment</c>.
/// </summary>
internal sealed record AlterStatistics(int Position, ObjectName Name, bool IfExists, OptionItem Change) : StatisticsStatement(Position);

internal sealed record DropStatistics(int Position, IReadOnlyList<ObjectName> Names, bool IfExists) : StatisticsStatement(Position);

/// <summary>DROP … IF EXISTS for a kind of object that cannot be created here, such as <c>publication</c>.</summary>
internal sealed record DropAbsent(int Position, string Kind, IReadOnlyList<ObjectName> Names) : Statement(Position);
