using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>A function that a definition names without its parameters, as an aggregate names its transition function.</summary>
/// <remarks><paramref name="Routine"/> is null for a built-in function.</remarks>
internal sealed record NamedFunction(string Name, Routine? Routine, IReadOnlyList<SqlType> Parameters, SqlType Result, bool IsStrict)
{
    // Actual types that stand in for polymorphic ones while a result type is derived. Each has an array type and a range type.
    private static readonly (SqlType Open, SqlType StandIn)[] s_standIns =
    [
        (SqlTypes.AnyElement, SqlTypes.Date), (SqlTypes.AnyNonArray, SqlTypes.Date), (SqlTypes.AnyEnum, SqlTypes.Date),
        (SqlTypes.AnyArray, SqlTypes.Date.Array), (SqlTypes.AnyRange, SqlTypes.DateRange), (SqlTypes.AnyCompatible, SqlTypes.Timestamp),
        (SqlTypes.AnyCompatibleNonArray, SqlTypes.Timestamp), (SqlTypes.AnyCompatibleArray, SqlTypes.Timestamp.Array),
        (SqlTypes.AnyCompatibleRange, SqlTypes.TsRange), (SqlTypes.AnyMultirange, SqlTypes.MultirangeOf(SqlTypes.TsRange)!),
    ];

    public RoutinePart As(string role) => new(role, Routine is null ? Name : "", Routine?.Oid ?? 0);

    public static bool IsCoercible(SqlType from, SqlType to) => from == to || from.Base == to
        || (!from.IsPseudo && CastTable.TryFind(from.Base, to, CastContext.Implicit, out SqlCast? cast) && cast.Body is null);

    /// <summary>Finds the overload that takes the given types without a conversion. They may be polymorphic.</summary>
    public static NamedFunction Resolve(BindContext plan, ObjectName name, SqlType[] arguments)
    {
        Authorization.CheckQualifier(plan, name.Schema);
        IEnumerable<NamedFunction> builtIn =
            (name.Schema is null or SystemRelation.PgCatalog ? FunctionCatalog.BuiltIn.GetFunctions(name.Name) : [])
            .Where(static each => each.Kind == FunctionKind.Scalar)
            .Select(static each => new NamedFunction(each.Name, Routine: null, each.Arguments, each.Result, each.IsStrict));
        IEnumerable<NamedFunction> defined = plan.FindRoutines(name).Where(static each => each is { IsProcedure: false, Parts: [] })
            .Select(each => new NamedFunction(
                each.Name, each, [.. each.InputTypes.Select(plan.Catalog.Types.Get)], plan.Catalog.Types.Get(each.Result), each.IsStrict));
        NamedFunction found = builtIn.Concat(defined).Select(each => each.Apply(arguments)).OfType<NamedFunction>()
            .MaxBy(each => each.Parameters.Zip(arguments).Count(static pair => pair.First == pair.Second))
            ?? throw new SqlException(
                SqlState.UndefinedFunction, $"function {name}({string.Join<SqlType>(", ", arguments)}) does not exist");
        if (found.Routine is { } routine)
            Authorization.Check(plan.Evaluation, NamedObject.Of(routine), Privileges.Execute);
        return found.Routine is not { ReturnsSet: true } ? found
            : throw new SqlException(SqlState.DatatypeMismatch, $"function {name}({string.Join<SqlType>(", ", arguments)}) returns a set");
    }

    /// <summary>Returns the function with its result type for these arguments, or null if it does not take them.</summary>
    private NamedFunction? Apply(SqlType[] arguments)
    {
        SqlType[] actual = Array.ConvertAll(
            arguments, static type => Array.Find(s_standIns, each => each.Open == type).StandIn ?? type.Base);
        SqlType[] declared = [.. Parameters.Select((type, i) => i < arguments.Length && type == arguments[i] ? WithoutEnum(type) : type)];
        if (declared.Length != arguments.Length
            || declared.Where((type, i) => !PolymorphicTypes.Accepts(type, actual[i]) && !IsCoercible(arguments[i], type)).Any()
            || PolymorphicTypes.Resolve(declared, actual, WithoutEnum(Result), out SqlType result) is not { } resolved
            || declared.Where((type, i) => type == SqlTypes.AnyCompatible && !IsCoercible(actual[i], resolved[i])).Any())
            return null;
        bool isOpen = PolymorphicTypes.Is(Result) && arguments.Any(PolymorphicTypes.Is);
        return this with
        {
            Result = !isOpen ? result : s_standIns.Where(each => each.StandIn == result).Select(static each => each.Open)
                .OrderBy(open => open != arguments[0]).FirstOrDefault(result),
        };

        static SqlType WithoutEnum(SqlType type) => type == SqlTypes.AnyEnum ? SqlTypes.AnyElement : type;
    }
}
