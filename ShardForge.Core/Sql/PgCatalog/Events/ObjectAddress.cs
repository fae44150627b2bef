using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Events;

/// <summary>An object as event triggers are told about it: its catalog and oid, and its type and names in PostgreSQL's words.</summary>
internal sealed record ObjectAddress(string Class, uint Oid, string Type, string? Schema, string Identity, IReadOnlyList<string> Names)
{
    private const string Temporary = "pg_temp";

    /// <summary>The name, if that and the schema identify the object.</summary>
    public string? Name { get; init; }

    public IReadOnlyList<string> Arguments { get; init; } = [];

    /// <summary>The column that the object is, or whose default it is.</summary>
    public ColumnEntry? Column { get; init; }

    public uint ClassOid => SystemRelation.TryGet(SystemRelation.PgCatalog, Class, out SystemRelation? found) ? found.Oid : 0;

    public int SubId => Class == "pg_class" ? Column?.Number ?? 0 : 0;

    public bool IsTemporary => Schema == Temporary;

    /// <summary>Identifies the object in all versions of the catalog. A column's number and a default's oid can change.</summary>
    public (string, uint, int) Key => (Class, Column?.Relation.Oid ?? Oid, Column?.Id ?? 0);

    public static ObjectAddress Of(NamedObject item, CatalogImage catalog) => item switch
    {
        { Definition: UserType type } => Of(catalog.Types.Get(type.Oid)),
        { Definition: Routine routine } => Of(routine, item, [.. routine.InputTypes.Select(oid => NameOf(catalog.Types.Get(oid)))]),
        { Relation: { } relation } => Of(relation),
        { Schema: null } or { Definition: Extension or Publication } =>
            new(item.Class, item.Oid, NamedObject.WordOf(item.Kind), Schema: null, Identifiers.Quote(item.Name), [item.Name])
            {
                Name = item.Name,
            },
        _ => InSchema(item.Class, item.Oid, NamedObject.WordOf(item.Kind), item.Schema, item.Name),
    };

    public static ObjectAddress Of(RelationEntry relation) => InSchema("pg_class", relation.Oid, relation.Kind switch
    {
        'c' => "composite type",
        'I' => "index",
        _ => NamedObject.WordOf(NamedObject.Of(relation).Kind),
    }, relation.Schema.Name, relation.Name);

    public static ObjectAddress Of(SqlType type) =>
        new("pg_type", type.Oid, "type", Shown(type.Schema), NameOf(type), [NameOf(type)]) { Name = type.Name };

    public static ObjectAddress Of(ColumnEntry column)
    {
        ObjectAddress whole = Of(column.Relation);
        return new(whole.Class, whole.Oid, $"{whole.Type} column", whole.Schema, $"{whole.Identity}.{Identifiers.Quote(column.Name)}",
            [.. whole.Names, column.Name])
        { Column = column };
    }

    public static ObjectAddress OfDefault(ColumnEntry column) => Of(column) with
    {
        Class = "pg_attrdef",
        Oid = column.ExpressionOid,
        Type = "default value",
        Identity = $"for {Of(column).Identity}",
    };

    public static ObjectAddress Of(ConstraintEntry constraint) =>
        Of(constraint.Relation).Part("pg_constraint", constraint.Oid, "table constraint", constraint.Name);

    public static ObjectAddress Of(DomainCheck check, SqlType domain) =>
        Of(domain).Part("pg_constraint", Oids.Of(check.Id), "domain constraint", check.Name) with
        {
            Names = [NameOf(domain)],
            Arguments = [check.Name],
        };

    public static ObjectAddress Of(RowRule rule, RelationEntry relation) => rule is RewriteRule
        ? OfRule(Oids.Of(rule.Id), rule.Name, relation)
        : Of(relation).Part(rule.Class, Oids.Of(rule.Id), NamedObject.WordOf(rule.Kind), rule.Name);

    public static ObjectAddress OfRule(uint oid, string name, RelationEntry relation) =>
        Of(relation).Part("pg_rewrite", oid, "rule", name) with { Schema = null };

    public static ObjectAddress Of(ExtendedStatistics statistics) =>
        InSchema("pg_statistic_ext", Oids.Of(statistics.Id), "statistics object", statistics.Schema, statistics.Name);

    private static ObjectAddress InSchema(string catalog, uint oid, string type, string schema, string name) =>
        new(catalog, oid, type, Shown(schema), Qualify(schema, name), [Shown(schema), name]) { Name = name };

    private ObjectAddress Part(string catalog, uint oid, string type, string name) =>
        new(catalog, oid, type, Schema, $"{Identifiers.Quote(name)} on {Identity}", [.. Names, name]);

    private static ObjectAddress Of(Routine routine, NamedObject item, string[] inputs)
    {
        if (routine.IsCast)
            return new(item.Class, item.Oid, "cast", null, $"({inputs[0]} AS {inputs[1]})", [inputs[0]]) { Arguments = [inputs[1]] };
        string name = routine.IsOperator ? $"{Identifiers.Quote(Shown(routine.Schema))}.{routine.Name}"
            : Qualify(routine.Schema, routine.Name);
        return new(item.Class, item.Oid, routine.IsAggregate ? "aggregate" : NamedObject.WordOf(item.Kind), Shown(routine.Schema),
            $"{name}({(routine.IsOperator && inputs.Length == 1 ? "NONE," : "")}{string.Join(',', inputs)})",
            [Shown(routine.Schema), routine.Name])
        { Arguments = inputs };
    }

    private static string Shown(string schema) => SchemaNames.IsTemporary(schema) ? Temporary : schema;

    private static string Qualify(string schema, string name) => $"{Identifiers.Quote(Shown(schema))}.{Identifiers.Quote(name)}";

    // Only the types that the SQL standard names have no schema.
    private static string NameOf(SqlType type)
    {
        SqlType named = type.Definition is null ? type.Element ?? type : type;
        bool isStandard = !named.IsUserDefined && named.Name is "bit" or "bool" or "bpchar" or "float4" or "float8" or "int2" or "int4"
            or "int8" or "interval" or "numeric" or "time" or "timestamp" or "timestamptz" or "timetz" or "varbit" or "varchar";
        return (isStandard ? named.NameIn(EvaluationContext.Default)
            : Qualify(named.IsUserDefined ? named.Schema : SystemRelation.PgCatalog, named.Name)) + (named == type ? "" : "[]");
    }
}
