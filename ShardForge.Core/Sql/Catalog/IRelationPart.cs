namespace ShardForge.Sql.Catalog;

/// <summary>A row of a system relation that describes a part of a table or view.</summary>
internal interface IRelationPart
{
    RelationEntry Relation { get; }
}
