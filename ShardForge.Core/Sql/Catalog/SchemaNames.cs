namespace ShardForge.Sql.Catalog;

/// <summary>Recognizes the schemas that hold a session's temporary objects.</summary>
internal static class SchemaNames
{
    public const string TemporaryPrefix = "pg_temp_";

    public static bool IsTemporary(string schema) => schema.StartsWith(TemporaryPrefix, StringComparison.Ordinal);
}
