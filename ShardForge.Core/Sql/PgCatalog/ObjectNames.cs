using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.PgCatalog;

/// <summary>Finds oids by names and names by oids, as <c>'users'::regclass</c> and <c>1259::regclass</c> do.</summary>
internal readonly struct ObjectNames(CatalogObjects objects)
{
    /// <exception cref="SqlException">No object has that name.</exception>
    public uint Get(NamedKind kind, string text, EvaluationContext context) => Find(kind, text, context) ?? throw Missing(kind, text);

    private static SqlException Missing(NamedKind kind, string text) => kind switch
    {
        NamedKind.Relation => new SqlException(SqlState.UndefinedTable, $"relation \"{text}\" does not exist"),
        NamedKind.Schema => new SqlException(SqlState.UndefinedSchema, $"schema \"{text}\" does not exist"),
        NamedKind.Function or NamedKind.Procedure => new SqlException(SqlState.UndefinedFunction, $"function \"{text}\" does not exist"),
        _ => new SqlException(SqlState.UndefinedObject, $"{kind.ToString().ToLowerInvariant()} \"{text}\" does not exist"),
    };

    /// <returns>The oid, or null if no object has that name.</returns>
    public uint? Find(NamedKind kind, string text, EvaluationContext context)
    {
        if (kind == NamedKind.Type)
            return CreatePlan(context).Types.Find(SqlParser.ParseType(text))?.Oid;
        if (kind is NamedKind.Procedure or NamedKind.Function && FindRoutine(text, context) is { } routine)
            return routine.Oid;
        if (kind == NamedKind.Procedure)
            return BuiltInFunction.Find(text)?.Oid;
        if (SqlParser.ParseExpression(text) is not ColumnReference { Parts: { Count: <= 2 } parts })
            throw new SqlException(SqlState.InvalidName, "invalid name syntax");
        string name = parts[^1];
        return kind switch
        {
            NamedKind.Relation => objects.FindRelation(parts, context)?.Oid,
            NamedKind.Schema => objects.FindSchema(name)?.Oid,
            NamedKind.Role => context.Server!.Catalog.Security.Find(name)?.Oid,
            NamedKind.Collation => Collation.All.FirstOrDefault(collation => collation.Name == name)?.Oid,
            _ => BuiltInFunction.Find(name)?.Oid,
        };
    }

    private static PlanContext CreatePlan(EvaluationContext context) =>
        new(context.Server!.Catalog, context, new ParameterTable([], names: null));

    private static NamedObject? FindRoutine(string text, EvaluationContext context) =>
        context.Server!.Catalog.Defined.Routines.Count == 0 ? null
        : new ObjectFinder(CreatePlan(context)).Find(ObjectKind.Routine, new Grammar(text, null).Routines.ParseNameOf(ObjectKind.Routine));

    /// <returns>The object's name, or null if no object has the oid.</returns>
    public string? Write(NamedKind kind, uint oid, EvaluationContext context) => kind switch
    {
        NamedKind.Relation => objects.TryGetRelation(oid, out RelationEntry? relation) ? Write(relation, context) : null,
        NamedKind.Type => context.Server!.Catalog.Types.Find(oid)?.NameIn(context),
        NamedKind.Function or NamedKind.Procedure when context.Server!.Catalog.Defined.Routines.TryGetValue(oid, out Routine? routine) =>
            kind == NamedKind.Function
                ? SearchPaths.Qualify(routine.Schema, routine.Name, context) : routine.Describe(context.Server!.Catalog, context),
        NamedKind.Schema => objects.Schemas.FirstOrDefault(schema => schema.Oid == oid) is { } schema ? Identifiers.Quote(schema.Name)
            : null,
        NamedKind.Role => context.Server!.Catalog.Security.Find(oid) is { } role ? Identifiers.Quote(role.Name) : null,
        NamedKind.Collation => Collation.All.FirstOrDefault(collation => collation.Oid == oid)?.Name is { } name ? Identifiers.Quote(name)
            : null,
        NamedKind.Function => BuiltInFunction.Find(oid)?.Name,
        _ => BuiltInFunction.Find(oid)?.Describe(),
    };

    private string Write(RelationEntry relation, EvaluationContext context) => objects.IsVisible(relation, context)
        ? Identifiers.Quote(relation.Name)
        : $"{Identifiers.Quote(relation.Schema.Name)}.{Identifiers.Quote(relation.Name)}";
}
