using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Checks CREATE OPERATOR and CREATE CAST. Each makes a routine without a body, whose first part names its function.</summary>
internal sealed class OperatorDefinitions(DdlContext context, CreateRoutine create)
{
    private readonly PlanContext _plan = context.CreatePlan();

    private DefinitionItem? Find(string name) => create.Items.LastOrDefault(item => item.Name == name);

    public Routine Build()
    {
        SqlType[] types =
            [.. create.Parameters.Select(each => Authorization.CheckType(context.Evaluation, _plan.Types.Resolve(each.Type)))];
        if (types.Any(type => type.Parent is not null && (type.IsArray || create.Kind != ObjectKind.Cast)))
            throw SqlException.NotSupported("An operator for a domain, or a cast for an array of a domain,", create.Position);
        Routine routine = new(
            Id: 0, create.Kind == ObjectKind.Cast ? SystemRelation.PgCatalog : context.SchemaOf(create.Name), create.Name.Name)
        {
            Parameters = [.. types.Select(static type => new RoutineParameter("", ParameterMode.In, type.Oid, Default: null))],
            Result = types[^1].Oid,
            Body = "",
        };
        routine = create.Kind == ObjectKind.Cast ? BuildCast(routine, types[0], types[1]) : BuildOperator(routine, types);
        return RoutineDefinitions.FindSame(context.Catalog, routine) is null ? routine
            : throw (create.Kind == ObjectKind.Cast ? CastExists(types[0], types[1])
                : new SqlException(SqlState.DuplicateFunction, $"operator {routine.Name} already exists"));
    }

    // COMMUTATOR, NEGATOR, HASHES and MERGES are hints for PostgreSQL's planner. They are kept for the catalog.
    private Routine BuildOperator(Routine routine, SqlType[] types)
    {
        DefinitionItem named = Find("function") ?? Find("procedure")
            ?? throw new SqlException(SqlState.InvalidFunctionDefinition, "operator function must be specified");
        NamedFunction function = NamedFunction.Resolve(_plan, named.Type.Name, types);
        return routine with
        {
            Result = function.Result.Oid,
            Parts =
            [
                function.As(Routine.OperatorRole),
                .. create.Items.Where(static item => item.Name is "commutator" or "negator" or "hashes" or "merges" && item.Text != "false")
                    .Select(static item => new RoutinePart(item.Name, item.Text, 0)),
            ],
        };
    }

    /// <summary>Removes the commutators and negators that name dropped operators.</summary>
    public static void Unlink(DdlContext context, Routine[] dropped)
    {
        foreach (Routine kept in dropped.Length == 0 ? [] : context.Catalog.Defined.All.OfType<Routine>())
        {
            RoutinePart[] parts = [.. kept.Parts.Where(part => part.Role is not ("commutator" or "negator")
                || FindLinked(context.Catalog, kept, part) is not { } linked || dropped.All(each => each.Id != linked.Id))];
            if (parts.Length < kept.Parts.Count && dropped.All(each => each.Id != kept.Id))
                context.Change.Put(kept with { Parts = parts });
        }
    }

    private static Routine? FindLinked(CatalogImage catalog, Routine owner, RoutinePart link)
    {
        string[] name = link.Text.Split('.');
        return catalog.Defined.All.OfType<Routine>().Where(each => each.Name == name[^1]
                && each.InputTypes.SequenceEqual(link.Role == "negator" ? owner.InputTypes : owner.InputTypes.Reverse()))
            .MinBy(each => each.Schema != (name is [var schema, _] ? schema : owner.Schema));
    }

    private static SqlException CastExists(SqlType source, SqlType target) =>
        new(SqlState.DuplicateObject, $"cast from type {source} to type {target} already exists");

    private Routine BuildCast(Routine routine, SqlType source, SqlType target)
    {
        if (source.IsPseudo || target.IsPseudo)
            throw new SqlException(SqlState.WrongObjectType, $"data type {(source.IsPseudo ? source : target)} is a pseudo-type");
        Role user = context.Evaluation.Server!.User;
        if (!user.IsSuperuser && !((SqlType[])[source, target])
            .Any(type => type.IsUserDefined && context.Catalog.Security.Owns(user, CatalogTypes.SourceOf(type.Oid))))
            throw AccessErrors.Denied($"must be owner of type {source} or type {target}");
        if (source.IsDomain || target.IsDomain)
        {
            // Such a cast is only a catalog entry, which tools like PostgREST read.
            context.Evaluation.Server!.Session.Notices.Add("WARNING", SqlState.WrongObjectType,
                $"cast will be ignored because the {(source.IsDomain ? "source" : "target")} data type is a domain");
        }

        if (source == target)
            throw new SqlException(SqlState.InvalidObjectDefinition, "source data type and target data type are the same");
        if (CastTable.FindListed(source, target) is not null)
            throw CastExists(source, target);
        RoutinePart part = Find("function") is { } named ? ResolveCast(named.Type.Name, source, target) : new(Routine.CastRole, "", 0);
        return routine with { Parts = [part, new RoutinePart("context", Find("context")!.Text, 0)] };
    }

    private RoutinePart ResolveCast(ObjectName name, SqlType source, SqlType target)
    {
        SqlType[] parameters = name.Parameters is { } given ? [.. given.Select(each => _plan.Types.Resolve(each.Type))] : [source];
        NamedFunction function = NamedFunction.Resolve(_plan, name with { Parameters = null }, parameters);
        if (parameters.Length != 1)
            throw SqlException.NotSupported("A cast function that does not have exactly one argument", name.Position);
        return !NamedFunction.IsCoercible(source, parameters[0]) ? throw Mismatch("argument", "from source")
            : !NamedFunction.IsCoercible(function.Result, target) ? throw Mismatch("return data type", "to target")
            : function.As(Routine.CastRole);

        static SqlException Mismatch(string what, string other) =>
            new(SqlState.InvalidObjectDefinition, $"{what} of cast function must match or be binary-coercible {other} data type");
    }
}
