using System.Globalization;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Checks the options of CREATE AGGREGATE, and resolves the types and functions that they name.</summary>
/// <remarks>The options for parallel and moving aggregation are kept for the catalog. The plain functions give the same results.</remarks>
internal sealed class AggregateDefinitions(DdlContext context, IReadOnlyList<DefinitionItem> items)
{
    private static readonly string[] s_options =
    [
        "basetype", "sfunc", "stype", "sspace", "finalfunc", "finalfunc_extra", "finalfunc_modify", "combinefunc", "serialfunc",
        "deserialfunc", "initcond", "msfunc", "minvfunc", "mstype", "msspace", "mfinalfunc", "mfinalfunc_extra", "mfinalfunc_modify",
        "minitcond", "sortop", "parallel", "hypothetical",
    ];

    private readonly PlanContext _plan = context.CreatePlan();
    private readonly Dictionary<string, RoutinePart> _parts = new(StringComparer.Ordinal);

    private static SqlException Invalid(string message) => new(SqlState.InvalidFunctionDefinition, message);

    private DefinitionItem? Find(string name) => items.LastOrDefault(item => item.Name == name || item.Name == $"{name}1");

    /// <summary>Completes a routine that has the aggregate's name and parameters.</summary>
    public Routine Build(Routine routine)
    {
        foreach (DefinitionItem item in items.Where(static item => !s_options.Contains(item.Name.TrimEnd('1'))))
            context.Evaluation.Server!.Session.Notices.Add(
                "WARNING", SqlState.SyntaxError, $"aggregate attribute \"{item.Name}\" not recognized");
        if (routine.Parameters.Any(static each => each.IsOutput))
            throw new SqlException(SqlState.FeatureNotSupported, "aggregates cannot have output arguments");
        if (Find("hypothetical") is not null)
            throw Invalid("only ordered-set aggregates can be hypothetical");
        SqlType[] inputs = [.. routine.InputTypes.Select(context.Catalog.Types.Get)];
        SqlType result = BuildImplementation("", inputs);
        if ((Find("serialfunc") ?? Find("deserialfunc")) is not null)
            throw Invalid("serialization functions may be specified only when the aggregate transition data type is internal");
        if (Find("mstype") is not null && BuildImplementation("m", inputs) is var moving && moving != result)
            throw Invalid($"moving-aggregate implementation returns type {moving}, but plain implementation returns type {result}");
        if (Find("mstype") is null && items.FirstOrDefault(static item => item.Name is "msfunc" or "minvfunc" or "mfinalfunc") is { } alone)
            throw Invalid($"aggregate {alone.Name} must not be specified without mstype");
        if (PolymorphicTypes.Is(result) && !inputs.Any(input => PolymorphicTypes.Is(input) && PolymorphicTypes.Determines(input, result)))
            throw new SqlException(SqlState.DatatypeMismatch, "cannot determine result data type");
        string parallel = Find("parallel")?.Text ?? "unsafe";
        return routine with
        {
            Result = result.Oid,
            Volatility = Volatility.Immutable,
            Cost = 1,
            Parts = [.. _parts.Values.OrderBy(static part => part.Role, StringComparer.Ordinal)],
            Parallel = parallel is "safe" or "restricted" or "unsafe" ? parallel[0]
                : throw new SqlException(SqlState.SyntaxError, "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE"),
        };
    }

    /// <summary>Checks the plain or the moving implementation, whose options start with an m. Returns its result type.</summary>
    private SqlType BuildImplementation(string prefix, SqlType[] inputs)
    {
        string[] required = prefix.Length == 0 ? ["stype", "sfunc"] : ["msfunc", "minvfunc"];
        if (Array.Find(required, option => Find(option) is null) is { } missing)
            throw Invalid($"aggregate {missing} must be specified");
        SqlType state = Authorization.CheckType(context.Evaluation, _plan.Types.Resolve(Find($"{prefix}stype")!.Type));
        if (PolymorphicTypes.Is(state)
            ? !inputs.Any(input => PolymorphicTypes.Is(input) && PolymorphicTypes.Determines(input, state)) : state.IsPseudo)
            throw Invalid(
                PolymorphicTypes.Is(state) ? "cannot determine transition data type" : $"aggregate transition data type cannot be {state}");
        Add(new RoutinePart($"{prefix}stype", "", state.Oid));
        string? initial = Keep($"{prefix}initcond");
        if (initial is not null && !state.IsPseudo)
            UserAggregate.ParseState(_plan, initial, state);
        NamedFunction transition = AddStep($"{prefix}sfunc", [state, .. inputs], state)!;
        if (transition.IsStrict && initial is null && (inputs.Length == 0 || !NamedFunction.IsCoercible(inputs[0], state)))
            throw Invalid(
                "must not omit initial value when transition function is strict and transition type is not compatible with input type");
        if (prefix.Length == 0)
            AddStep("combinefunc", [state, state], state);
        else if (AddStep("minvfunc", [state, .. inputs], state)!.IsStrict != transition.IsStrict)
            throw Invalid("strictness of aggregate's forward and inverse transition functions must match");
        if (Keep($"{prefix}sspace") is { } space && !int.TryParse(space, CultureInfo.InvariantCulture, out _))
            throw new SqlException(SqlState.SyntaxError, $"{prefix}sspace requires an integer value");
        if (Keep($"{prefix}finalfunc_modify") is not (null or "read_only" or "shareable" or "read_write"))
            throw new SqlException(
                SqlState.SyntaxError, $"parameter \"{prefix}finalfunc_modify\" must be READ_ONLY, SHAREABLE, or READ_WRITE");
        bool hasExtra = Find($"{prefix}finalfunc_extra")?.Text is "true" or "on" or "1";
        if (hasExtra)
            Add(new RoutinePart($"{prefix}finalfunc_extra", "", 0));
        NamedFunction? final = AddFunction($"{prefix}finalfunc", hasExtra ? [state, .. inputs] : [state]);
        return hasExtra && final is { IsStrict: true } ? throw Invalid("final function with extra arguments must not be declared STRICT")
            : final?.Result ?? state;
    }

    private void Add(RoutinePart part) => _parts[part.Role] = part;

    private string? Keep(string option)
    {
        if (Find(option) is { } item)
            Add(new RoutinePart(option, item.Text, 0));
        return Find(option)?.Text;
    }

    private NamedFunction? AddStep(string option, SqlType[] arguments, SqlType state) =>
        AddFunction(option, arguments) is not { } function ? null : function.Result == state ? function
        : throw new SqlException(SqlState.DatatypeMismatch, $"return type of transition function {Find(option)!.Text} is not {state}");

    private NamedFunction? AddFunction(string option, SqlType[] arguments)
    {
        if (Find(option) is not { } item)
            return null;
        NamedFunction function = NamedFunction.Resolve(_plan, item.Type.Name, arguments);
        Add(function.As(option));
        return function;
    }
}
