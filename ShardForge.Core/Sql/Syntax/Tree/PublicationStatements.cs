namespace ShardForge.Sql.Syntax.Tree;

/// <summary>A table of a publication, or with <paramref name="IsSchema"/> all tables of a schema.</summary>
/// <remarks>The name is null for CURRENT_SCHEMA.</remarks>
internal sealed record PublicationTarget(int Position, ObjectName? Name, bool IsSchema, bool IsOnly) : SyntaxNode(Position);

internal sealed record CreatePublication(
    int Position, string Name, bool IsOfAllTables, IReadOnlyList<PublicationTarget> Targets, IReadOnlyList<OptionItem> Options)
    : ObjectStatement(Position);

/// <summary>ALTER PUBLICATION with the <paramref name="Verb"/> <c>add</c>, <c>set</c> or <c>drop</c>.</summary>
internal sealed record ChangeTargets(int Position, string Verb, IReadOnlyList<PublicationTarget> Targets) : AlterAction(Position);
