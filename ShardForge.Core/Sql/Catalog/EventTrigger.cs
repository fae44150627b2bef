using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>An event trigger. It has no schema in SQL, and like a cast is kept in <c>pg_catalog</c>.</summary>
internal sealed record EventTrigger(long Id, string Name, string Event, uint Function) : SchemaObject(Id, SystemRelation.PgCatalog, Name)
{
    public const string CommandStart = "ddl_command_start", CommandEnd = "ddl_command_end", Drop = "sql_drop", Rewrite = "table_rewrite";

    public TriggerMode Mode { get; init; } = TriggerMode.Origin;

    /// <summary>The command tags for which the trigger fires, in upper case. An empty list stands for all.</summary>
    public IReadOnlyList<string> Tags { get; init; } = [];
}
