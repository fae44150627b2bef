using System.Collections.Concurrent;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Looks up types in one catalog version: built-in types, user-defined types, and the row types of tables and views.</summary>
internal sealed class CatalogTypes(CatalogImage catalog)
{
    /// <summary>The bit that marks the OID of a row type. The other bits are the relation's OID.</summary>
    public const uint RowBit = 1 << 30;

    private static readonly ConcurrentDictionary<uint, SqlType> s_systemRows = new();

    private readonly ConcurrentDictionary<uint, SqlType> _rows = new();

    /// <summary>Returns the user-defined types and row types of the listed objects, without their array types.</summary>
    public IEnumerable<SqlType> DefinedBy(CatalogObjects objects) =>
        objects.Types.Select(type => Get(type.Oid)).Concat(objects.Relations.Select(FindRow).OfType<SqlType>());

    /// <summary>Returns the OID of the type definition or relation that an array type or row type is derived from.</summary>
    public static uint SourceOf(uint type) => type & ~(RowBit | UserTypes.ArrayBit);

    public SqlType Get(uint oid) => Find(oid) ?? throw new SqlException(SqlState.UndefinedObject, $"type with OID {oid} does not exist");

    /// <summary>Names a type for a message. A missing one is <c>???</c>, as in <c>format_type</c>, so its users can be dropped.</summary>
    public string NameOf(uint oid, EvaluationContext context) => Find(oid)?.NameIn(context) ?? "???";

    public SqlType? Find(uint oid)
    {
        if ((oid & RowBit) == 0)
            return catalog.Defined.Types.Find(oid);
        SqlType? row = catalog.Objects.TryGetRelation(SourceOf(oid), out RelationEntry? relation) ? FindRow(relation) : null;
        return (oid & UserTypes.ArrayBit) == 0 ? row : row?.Array;
    }

    /// <summary>Returns the types as they would be after a type or the row type of a relation was added or replaced.</summary>
    /// <exception cref="SqlException">The type would contain itself, or a row type that cannot be stored.</exception>
    public UserTypes With(uint oid, UserType changed)
    {
        Dictionary<uint, UserType?> changes = new() { [oid] = changed };
        StoredRowTypes.Complete(catalog.Defined.Types, changes, used: [], id =>
            (catalog.FindTable(id) is { } table ? StoredRowTypes.Describe(table)
                : catalog.FindView(id) is { } view ? StoredRowTypes.Describe(view) : null) is { } row
            && !SchemaNames.IsTemporary(row.Schema) ? row
                : throw SqlException.NotSupported("Storing the row type of a temporary or system relation"));
        return catalog.Defined.Types.With(changes);
    }

    /// <summary>Resolves a type name. Built-in types come first.</summary>
    /// <remarks>One that <see cref="WasAddedLater"/> yields to a user's type whose schema is listed before <c>pg_catalog</c>, and with
    /// <paramref name="prefersOwn"/> to any on the path. The others never yield, because stored texts do not qualify them.</remarks>
    public SqlType? Find(ObjectName name, IReadOnlyList<string> schemas, bool prefersOwn = false) =>
        name.Schema is null or SystemRelation.PgCatalog && SqlTypes.TryGet(name.Name, out SqlType? builtIn)
        ? (name.Schema is null && WasAddedLater(name.Name) && (prefersOwn || schemas.Contains(SystemRelation.PgCatalog))
            ? schemas.TakeWhile(schema => prefersOwn || schema != SystemRelation.PgCatalog)
                .Select(schema => catalog.Defined.Types.Find(schema, name.Name)).FirstOrDefault(static own => own is not null)
            : null) ?? builtIn
        : name.Schema == SystemRelation.InformationSchema && BaseOfStandardDomain(name.Name) is { } standard ? standard
        : (name is { Schema: null, Name: ['p', 'g', '_', ..] } && !schemas.Contains(SystemRelation.PgCatalog)
            ? prefersOwn ? schemas.Append(SystemRelation.PgCatalog) : schemas.Prepend(SystemRelation.PgCatalog) : schemas)
            .Select(schema => Find(schema, name.Name) ?? (name.Name is ['_', .. var element] ? Find(schema, element)?.Array : null))
            .FirstOrDefault(static found => found is not null);

    /// <summary>The columns of <c>information_schema</c> have the base types of its domains, and so do casts to them.</summary>
    private static SqlType? BaseOfStandardDomain(string name) => name switch
    {
        "sql_identifier" => SqlTypes.Name,
        "character_data" or "yes_or_no" => SqlTypes.VarChar,
        "cardinal_number" => SqlTypes.Int4,
        "time_stamp" => SqlTypes.TimestampTz,
        _ => null,
    };

    /// <summary>Whether a released build lacked this built-in type, so that stored texts qualify it.</summary>
    public static bool WasAddedLater(string name) => name is "money" or "macaddr" or "tid" or "cid" or "point" or "xml"
        or "lseg" or "path" or "box" or "polygon" or "line" or "circle" or "macaddr8";

    public SqlType? Find(string schema, string name) => catalog.Defined.Types.Find(schema, name)
        ?? ((catalog.IsTaken(schema, name) || SystemRelation.TryGet(schema, name, out _))
            && catalog.Objects.TryGetRelation(schema, name, out RelationEntry? relation) ? FindRow(relation) : null);

    /// <summary>Returns the OID of a relation's row type, or 0 if <c>pg_type</c> lists none.</summary>
    public static uint RowOidOf(RelationEntry relation) => relation.Kind == 'c' ? relation.Oid
        : relation.Kind is 'r' or 'v' or 'm' ? relation.Oid | RowBit : 0;

    private SqlType? FindRow(RelationEntry relation) => relation.Kind is 'r' or 'v' or 'm'
        ? (relation.Oid < Oids.FirstUserOid ? s_systemRows : CatalogDependencies.NoteAll(_rows)).GetOrAdd(relation.Oid,
            static (oid, relation) => UserTypes.CreateComposite(relation.Schema.Name, relation.Name, oid | RowBit,
            [.. relation.Columns.Select(static column => new TypeField(column.Name, column.Type, column.Modifier))]), relation)
        : null;
}
