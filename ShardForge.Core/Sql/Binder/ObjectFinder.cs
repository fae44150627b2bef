using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Binder;

/// <summary>Resolves an object kind and name, as written in a statement, to a catalog object.</summary>
internal sealed class ObjectFinder(BindContext plan)
{
    public NamedObject Get(ObjectKind kind, ObjectName name) => Find(kind, name) ?? throw Missing(kind, name);

    /// <exception cref="SqlException">42501: the user does not own the object.</exception>
    public NamedObject GetOwn(ObjectKind kind, ObjectName name)
    {
        NamedObject found = Get(kind, name);
        Authorization.CheckOwner(plan.Evaluation, found);
        return found;
    }

    /// <summary>Finds an object, or returns null. The kind TABLE matches a relation of any kind.</summary>
    /// <exception cref="SqlException">42809: the name refers to an object of another kind.</exception>
    public NamedObject? Find(ObjectKind kind, ObjectName name)
    {
        plan.Evaluation.RequireOwnDatabase(name);
        NamedObject? found = kind switch
        {
            ObjectKind.Schema => plan.Catalog.Objects.FindSchema(name.Name) is { } schema ? NamedObject.Of(schema) : null,
            ObjectKind.Database => plan.Evaluation.Server!.FindDatabase(name.Name) is { } database
                ? NamedObject.Database(database.Id, name.Name) : null,
            ObjectKind.Role => plan.Catalog.Security.Find(name.Name) is { } role ? new NamedObject(kind, role.Oid, null, role.Name) : null,
            ObjectKind.Extension when InstalledExtensions.PlPgSql is var builtIn && name.Name == builtIn.Name =>
                new NamedObject(kind, builtIn.Oid, builtIn.Schema, builtIn.Name),
            ObjectKind.Extension => plan.Catalog.Extensions.Find(name.Name) is { } extension ? NamedObject.Of(extension) : null,
            ObjectKind.EventTrigger => plan.Catalog.Defined.EventTriggers.Where(each => name.Schema is null && each.Name == name.Name)
                .Select(NamedObject.Of).FirstOrDefault(),
            ObjectKind.Publication => plan.Catalog.Defined.Publications.Where(each => name.Schema is null && each.Name == name.Name)
                .Select(NamedObject.Of).FirstOrDefault(),
            ObjectKind.TextSearchConfiguration => FindTextSearch<TextSearchConfiguration>(name),
            ObjectKind.TextSearchDictionary => FindTextSearch<TextSearchDictionary>(name),
            ObjectKind.Collation => plan.Catalog.Collations.Find(name, plan.SchemasOf(name)) is { } rules ? NamedObject.Of(rules) : null,
            ObjectKind.Type or ObjectKind.Domain => FindType(name),
            ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine or ObjectKind.Aggregate => FindRoutine(kind, name),
            ObjectKind.Operator or ObjectKind.Cast => FindRoutine(kind, name),
            _ => plan.Catalog.Objects.FindRelation(name.Schema is null
                ? [name.Name] : [name.Schema, name.Name], plan.Evaluation) is { } relation ? NamedObject.Of(relation) : null,
        };
        return found is null || found.Kind == kind || kind is ObjectKind.Table or ObjectKind.Type or ObjectKind.Routine
            || (kind == ObjectKind.Aggregate && found.Definition is Routine { IsAggregate: true })
            ? found : throw WrongKind(kind, name);
    }

    public static SqlException WrongKind(ObjectKind kind, ObjectName name) =>
        new(SqlState.WrongObjectType,
            $"\"{name}\" is not {(kind is ObjectKind.Index or ObjectKind.Aggregate ? "an" : "a")} {NamedObject.WordOf(kind)}");

    private NamedObject? FindTextSearch<T>(ObjectName name)
        where T : TextSearchObject =>
        plan.Catalog.Defined.TextSearch.Find<T>(name.Schema, name.Name, plan.Evaluation) is { } found ? NamedObject.Of(found) : null;

    /// <summary>Returns the type that a name means if it has no definition of its own, as the row type of a table has not.</summary>
    public SqlType? FindImplicitType(ObjectKind? kind, ObjectName name) =>
        kind == ObjectKind.Type && plan.FindType(name) is { Definition: null } type ? type : null;

    private NamedObject? FindType(ObjectName name) => plan.FindType(name) switch
    {
        null => null,
        { Definition: { } definition } => NamedObject.Of(definition),
        var other => throw new SqlException(SqlState.WrongObjectType,
            $"{other} is a built-in type, an array type or the row type of a table"),
    };

    private NamedObject? FindRoutine(ObjectKind kind, ObjectName name)
    {
        IEnumerable<Routine> found = (kind is ObjectKind.Operator or ObjectKind.Cast
            ? plan.Catalog.Defined.FindRoutines(name.Name, plan.SchemasOf(name)) : plan.FindRoutines(name))
            .DistinctBy(static routine => string.Join(',', routine.InputTypes));
        if (name.Parameters is { } parameters && found.Any())
        {
            uint[] types =
                [.. parameters.Where(static each => each.Mode != ParameterMode.Out).Select(each => plan.Types.Find(each.Type)?.Oid ?? 0)];
            found = found.Where(routine => routine.InputTypes.SequenceEqual(types)
                || (routine.IsProcedure && routine.Parameters.Select(static each => each.Type).SequenceEqual(types)));
        }
        else if (kind != ObjectKind.Routine)
        {
            found = found.Where(routine => routine.IsProcedure == (kind == ObjectKind.Procedure));
        }

        return found.ToArray() switch
        {
            [] => null,
            [var only] => NamedObject.Of(only),
            _ => throw new SqlException(SqlState.AmbiguousFunction, $"{NamedObject.WordOf(kind)} name \"{name}\" is not unique"),
        };
    }

    public SqlException Missing(ObjectKind kind, ObjectName name)
    {
        if (name.Schema is { } schema && plan.Catalog.Objects.FindSchema(plan.Evaluation.ResolveSchema(schema)) is null)
            return Missing(ObjectKind.Schema, new ObjectName(name.Position, null, schema));
        if (kind == ObjectKind.Collation)
            return CatalogCollations.Missing(name);
        IEnumerable<string> types = (name.Parameters ?? []).Where(static each => each.Mode != ParameterMode.Out).Select(each =>
            (plan.Catalog.Types.Find(each.Type.Name, plan.SchemasOf(each.Type.Name))?.DisplayName ?? each.Type.Name.ToString())
            + (each.Type.ArrayDimensions > 0 ? "[]" : ""));
        if (kind == ObjectKind.Cast)
            return new SqlException(SqlState.UndefinedObject, $"cast from type {string.Join(" to type ", types)} does not exist");
        (string state, string word) = kind switch
        {
            ObjectKind.Schema => (SqlState.UndefinedSchema, "schema"),
            ObjectKind.Database => (SqlState.UndefinedDatabase, "database"),
            ObjectKind.Type or ObjectKind.Domain => (SqlState.UndefinedObject, "type"),
            ObjectKind.TextSearchConfiguration or ObjectKind.TextSearchDictionary => (SqlState.UndefinedObject, NamedObject.WordOf(kind)),
            ObjectKind.Role or ObjectKind.Extension or ObjectKind.EventTrigger or ObjectKind.Publication =>
                (SqlState.UndefinedObject, NamedObject.WordOf(kind)),
            ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine or ObjectKind.Aggregate or ObjectKind.Operator =>
                (SqlState.UndefinedFunction, NamedObject.WordOf(kind)),
            _ => (SqlState.UndefinedTable, "relation"),
        };
        if (state != SqlState.UndefinedFunction || name.Parameters is null)
            return new SqlException(state, $"{word} \"{name}\" does not exist");
        return new SqlException(state, $"{word} {name}({string.Join(", ", types)}) does not exist");
    }
}
