using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Catalog;

/// <summary>A database object that can have an owner, privileges or a comment.</summary>
internal sealed record NamedObject(ObjectKind Kind, uint Oid, string? Schema, string Name)
{
    public RelationEntry? Relation { get; private init; }

    public SchemaObject? Definition { get; private init; }

    /// <summary>The name of the extension that the object is a member of, or null.</summary>
    public string? Extension => (Definition as Routine)?.Extension ?? (Definition as UserType)?.Extension
        ?? (Definition as TextSearchDictionary)?.Extension;

    /// <summary>The name of the <c>pg_catalog</c> table that lists objects of this kind.</summary>
    public string Class => Kind switch
    {
        ObjectKind.Schema => "pg_namespace",
        ObjectKind.Type or ObjectKind.Domain => "pg_type",
        ObjectKind.Function or ObjectKind.Procedure => "pg_proc",
        ObjectKind.TextSearchConfiguration => "pg_ts_config",
        ObjectKind.TextSearchDictionary => "pg_ts_dict",
        ObjectKind.Operator => "pg_operator",
        ObjectKind.Cast => "pg_cast",
        ObjectKind.Extension => "pg_extension",
        ObjectKind.Collation => "pg_collation",
        ObjectKind.EventTrigger => "pg_event_trigger",
        ObjectKind.Publication => "pg_publication",
        ObjectKind.Database => "pg_database",
        ObjectKind.Role => "pg_authid",
        _ => "pg_class",
    };

    public override string ToString() => $"{WordOf(Kind)} {Name}";

    public static string WordOf(ObjectKind kind) =>
        kind == ObjectKind.TextSearchConfiguration ? "text search configuration"
        : kind == ObjectKind.TextSearchDictionary ? "text search dictionary"
        : kind == ObjectKind.EventTrigger ? "event trigger"
        : kind == ObjectKind.MaterializedView ? "materialized view" : kind.ToString().ToLowerInvariant();

    public static NamedObject Database(DatabaseId id, string name) => new(ObjectKind.Database, id.Oid, Schema: null, name);

    public static NamedObject Of(SchemaEntry schema) => new(ObjectKind.Schema, schema.Oid, Schema: null, schema.Name);

    public static NamedObject Of(RelationEntry relation)
    {
        ObjectKind kind = relation.Kind switch
        {
            'v' => ObjectKind.View,
            'm' => ObjectKind.MaterializedView,
            'i' => ObjectKind.Index,
            'S' => ObjectKind.Sequence,
            'c' => ObjectKind.Type,
            _ => ObjectKind.Table,
        };
        return new NamedObject(kind, relation.Oid, relation.Schema.Name, relation.Name) { Relation = relation };
    }

    public static NamedObject Of(SchemaObject defined)
    {
        ObjectKind kind = defined switch
        {
            UserType type => type.Kind == UserTypeKind.Domain ? ObjectKind.Domain : ObjectKind.Type,
            Routine { IsCallable: false } routine => routine.IsCast ? ObjectKind.Cast : ObjectKind.Operator,
            Routine routine => routine.IsProcedure ? ObjectKind.Procedure : ObjectKind.Function,
            TextSearchConfiguration => ObjectKind.TextSearchConfiguration,
            TextSearchDictionary => ObjectKind.TextSearchDictionary,
            EventTrigger => ObjectKind.EventTrigger,
            Publication => ObjectKind.Publication,
            CollationDefinition => ObjectKind.Collation,
            _ => ObjectKind.Extension,
        };
        return new NamedObject(kind, defined.Oid, defined.Schema, defined.Name) { Definition = defined };
    }

    /// <summary>Returns all schemas and the user-defined objects in them, except indexes.</summary>
    public static IEnumerable<NamedObject> AllOf(CatalogImage catalog) =>
        [.. catalog.Schemas.Select(name => Of(catalog.Objects.FindSchema(name)!)), .. InSchemas(catalog.Objects)];

    /// <summary>Returns the user-defined objects in a schema, except indexes.</summary>
    public static IEnumerable<NamedObject> AllIn(CatalogImage catalog, string schema) =>
        InSchemas(catalog.Objects.LimitTo(catalog.Links.In(schema).Select(Oids.Of))).Where(each => each.Schema == schema);

    /// <summary>Returns the listed objects that are user-defined and in a schema, except indexes.</summary>
    public static IEnumerable<NamedObject> InSchemas(CatalogObjects objects) =>
    [
        .. objects.Relations.Where(static each => each.Kind is not ('i' or 'c') && !CatalogObjects.IsSystem(each.Schema)).Select(Of),
        .. objects.Defined.Select(Of),
    ];

    /// <summary>Finds one of the objects that <see cref="InSchemas"/> lists.</summary>
    public static NamedObject? Find(CatalogImage catalog, uint oid) => catalog.Defined.Find(oid) is { } defined ? Of(defined)
        : oid >= Oids.FirstUserOid && catalog.Objects.TryGetRelation(oid, out RelationEntry? relation) && relation.Kind != 'i'
            ? Of(relation) : null;
}
