using ShardForge.Sql.SystemCatalog;

namespace ShardForge.Sql.Catalog;

/// <summary>A type, a routine or an extension: what a schema holds beside its relations.</summary>
internal abstract record SchemaObject(long Id, string Schema, string Name)
{
    public uint Oid => CatalogObjects.OidOf(Id);
}

/// <summary>An installed extension. Its functions are routines that name it.</summary>
internal sealed record Extension(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name);
