using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.Types;

/// <summary>An object in a schema that is not a relation: a type, a routine or an extension.</summary>
internal abstract record SchemaObject(long Id, string Schema, string Name)
{
    public uint Oid => Oids.Of(Id);
}

/// <summary>An installed extension. Its functions are stored as routines that carry the extension's name.</summary>
internal sealed record Extension(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name)
{
    public BuiltInExtension Code => BuiltInExtensions.Find(Name)!;
}
