using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl;

/// <summary>Finds out whether a DDL statement creates a temporary object.</summary>
internal static class TemporaryNames
{
    /// <returns>The name of the temporary object that the statement creates, or null if it creates none.</returns>
    public static ObjectName? FindName(Statement statement)
    {
        (ObjectName? name, bool isTemporary) = statement switch
        {
            CreateTable create => (create.Name, create.Persistence == TablePersistence.Temporary),
            CreateTableAs create => (create.Name, create.Persistence == TablePersistence.Temporary),
            CreateSequence create => (create.Name, create.Persistence == TablePersistence.Temporary),
            CreateView create => (create.Name, create.IsTemporary),
            CreateRoutine create => (create.Name, false),
            CreateEnum create => (create.Name, false),
            CreateComposite create => (create.Name, false),
            CreateRange create => (create.Name, false),
            CreateDomain create => (create.Name, false),
            _ => default,
        };
        return isTemporary || name?.Schema == "pg_temp" || SchemaNames.IsTemporary(name?.Schema ?? "") ? name
            : ActionOf(statement) == OnCommitAction.PreserveRows ? null
            : throw new SqlException(SqlState.InvalidTableDefinition, "ON COMMIT can only be used on temporary tables");
    }

    public static ObjectName InTemporarySchema(ObjectName name, string schema) => name.Schema is null or "pg_temp" || name.Schema == schema
        ? name with { Schema = schema }
        : throw new SqlException(SqlState.InvalidTableDefinition, "cannot create temporary relation in non-temporary schema",
            name.Position);

    public static OnCommitAction ActionOf(Statement statement) =>
        (statement as CreateTable)?.OnCommit ?? (statement as CreateTableAs)?.OnCommit ?? OnCommitAction.PreserveRows;
}
