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
using ShardForge.Sql.Types.Overloads;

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
    /// <exception cref="SqlException">42602: the text is not a name. 42501: the user lacks USAGE on the schema in it.</exception>
    public uint? Find(NamedKind kind, string text, EvaluationContext context)
    {
        if (kind == NamedKind.Type)
        {
            TypeReference type = SqlParser.ParseType(text);
            CheckUsage(type.Name, context);
            return CreatePlan(context).Types.Find(type)?.Oid;
        }

        if (kind == NamedKind.Symbol)
            throw SqlException.NotSupported("Finding an operator by its symbol alone");
        if (kind == NamedKind.Operator)
        {
            ObjectName symbol = new Grammar(text, null).Routines.ParseNameOf(ObjectKind.Operator);
            CheckUsage(symbol, context);
            return new ObjectFinder(CreatePlan(context)).Find(ObjectKind.Operator, symbol)?.Oid
                ?? throw SqlException.NotSupported("A regoperator for anything but a user-defined operator");
        }

        if (kind == NamedKind.Procedure)
        {
            ObjectName signature = new Grammar(text, null).Routines.ParseNameOf(ObjectKind.Routine);
            uint? defined = context.Server!.Catalog.Defined.Routines.Count == 0 ? null : FindRoutine(signature, context);
            return defined ?? (signature.Schema is not (null or SystemRelation.PgCatalog) ? null : BuiltInFunction.Find(signature.Name,
                signature.Parameters?.Select(each => CreatePlan(context).Types.Find(each.Type)?.Name ?? each.Type.Name.Name))?.Oid);
        }

        ObjectName name = Parse(text, isQualified: kind is not (NamedKind.Schema or NamedKind.Role), context);
        if (kind == NamedKind.Function)
            return FindRoutine(name, context) ?? (name.Schema is null or "pg_catalog" ? BuiltInFunction.Find(name.Name)?.Oid : null);
        CheckUsage(name, context);
        return kind switch
        {
            NamedKind.Relation => objects.FindRelation(name.Schema is null ? [name.Name] : [name.Schema, name.Name], context)?.Oid,
            NamedKind.Schema => objects.FindSchema(name.Name)?.Oid,
            NamedKind.Role => context.Server!.Catalog.Security.Find(name.Name)?.Oid,
            _ => context.Server!.Catalog.Collations.Find(name, name.Schema is { } schema ? [schema] : context.SearchPath)?.Oid,
        };
    }

    private static ObjectName Parse(string text, bool isQualified, EvaluationContext context) => Identifiers.Split(text) switch
    {
        [var name] => new ObjectName(0, null, name),
        var parts when parts is null || !isQualified => throw new SqlException(SqlState.InvalidName, "invalid name syntax"),
        [var schema, var name] => new ObjectName(0, schema, name),
        [var database, var schema, var name] => context.Server?.FindDatabase(database)?.Id == context.Server?.Catalog.Database
            ? new ObjectName(0, schema, name)
            : throw new SqlException(SqlState.FeatureNotSupported, $"cross-database references are not implemented: \"{text}\""),
        _ => throw new SqlException(SqlState.SyntaxError, $"improper qualified name (too many dotted names): {text}"),
    };

    // The search path has only schemas that the user may use, so an unqualified name needs no check.
    private void CheckUsage(ObjectName name, EvaluationContext context)
    {
        if (name.Schema is { } written && !SchemaNames.IsTemporary(written) && objects.FindSchema(written) is { } schema
            && !CatalogObjects.IsSystem(schema))
        {
            Authorization.Check(context, NamedObject.Of(schema), Privileges.Usage);
        }
    }

    private static PlanContext CreatePlan(EvaluationContext context) =>
        new(context.Server!.Catalog, context, new ParameterTable([], names: null));

    private uint? FindRoutine(ObjectName name, EvaluationContext context)
    {
        CheckUsage(name, context);
        return new ObjectFinder(CreatePlan(context)).Find(ObjectKind.Routine, name)?.Oid;
    }

    /// <returns>The object's name, or null if no object has the oid.</returns>
    public string? Write(NamedKind kind, uint oid, EvaluationContext context) => kind switch
    {
        NamedKind.Relation => objects.TryGetRelation(oid, out RelationEntry? relation) ? Write(relation, context) : null,
        NamedKind.Type => context.Server!.Catalog.Types.Find(oid)?.NameIn(context),
        NamedKind.Function or NamedKind.Procedure when context.Server!.Catalog.Defined.Routines.TryGetValue(oid, out Routine? routine) =>
            kind == NamedKind.Function
                ? SearchPaths.Qualify(routine.Schema, routine.Name, context) : routine.Describe(context.Server!.Catalog, context),
        NamedKind.Operator or NamedKind.Symbol => WriteOperator(oid, hasOperands: kind == NamedKind.Operator, context),
        NamedKind.Schema => objects.Schemas.FirstOrDefault(schema => schema.Oid == oid) is { } schema ? Identifiers.Quote(schema.Name)
            : null,
        NamedKind.Role => context.Server!.Catalog.Security.Find(oid) is { } role ? Identifiers.Quote(role.Name) : null,
        NamedKind.Collation => context.Server!.Catalog.Collations.Find(oid) is { } found ? CollationRelations.NameOf(found, context) : null,
        NamedKind.Function => BuiltInFunction.Find(oid)?.Name is { } name ? char.IsUpper(name[0]) ? Identifiers.Quote(name) : name : null,
        _ => BuiltInFunction.Find(oid)?.Describe(),
    };

    private static string? WriteOperator(uint oid, bool hasOperands, EvaluationContext context)
    {
        CatalogImage catalog = context.Server!.Catalog;
        return catalog.Defined.Find(oid) is Routine { IsOperator: true } own
            ? Format(own.Schema, own.Name, [.. own.InputTypes.Select(catalog.Types.Get)])
            : BuiltInOperator.Find(oid) is { } builtIn ? Format(SystemRelation.PgCatalog, builtIn.Name, builtIn.Arguments) : null;

        // Without its operands, a symbol that several operators share is qualified.
        string Format(string schema, string symbol, IReadOnlyList<SqlType> operands) =>
            ((schema == SystemRelation.PgCatalog || context.SearchPath.Contains(schema)) && (hasOperands
                || FunctionCatalog.BuiltIn.GetOperators(symbol).Count + (catalog.Defined.OverloadsOf(symbol)?.Count ?? 0) == 1)
                ? symbol : $"{Identifiers.Quote(schema)}.{symbol}")
            + (!hasOperands ? ""
                : $"({(operands.Count == 1 ? "NONE," : "")}{string.Join(',', operands.Select(type => type.NameIn(context)))})");
    }

    private string Write(RelationEntry relation, EvaluationContext context) => objects.IsVisible(relation, context)
        ? Identifiers.Quote(relation.Name)
        : $"{Identifiers.Quote(relation.Schema.Name)}.{Identifiers.Quote(relation.Name)}";
}
