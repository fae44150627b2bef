using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>
/// A routine with its types resolved for one call. For a set-returning routine, <paramref name="Result"/> is the type of one row.
/// </summary>
internal sealed record RoutineInstance(Routine Routine, IReadOnlyList<SqlType> Inputs, SqlType Result)
{
    /// <summary>The compiled body, which the interpreter of PL/pgSQL keeps here after the first call.</summary>
    public object? Program { get; set; }

    /// <summary>Resolves polymorphic types from the arguments of a call, with their domain if they share one.</summary>
    public static RoutineInstance ForCall(Routine routine, CatalogImage catalog, BoundExpression[] inputs)
    {
        SqlType[] declared = [.. routine.InputTypes.Select(catalog.Types.Get)];
        return Create(routine, catalog, [.. inputs.Zip(declared, (input, type) =>
            routine.Extension is null && PolymorphicDomains.Find(type, declared, inputs) is { } domain
                ? domain.WithCollation(input.Type.Collation, input.Type.IsCollationExplicit) : input.Type)]);
    }

    /// <summary>
    /// Resolves polymorphic types such as <c>anyelement</c> from the <paramref name="actual"/> types of the input arguments.
    /// </summary>
    public static RoutineInstance Create(Routine routine, CatalogImage catalog, IReadOnlyList<SqlType> actual)
    {
        SqlType[] declared = [.. routine.InputTypes.Select(catalog.Types.Get)];
        TypeField[] outputs = [.. routine.Parameters.Where(static each => each.IsOutput)
            .Select((each, i) => new TypeField(each.Name.Length > 0 ? each.Name : $"column{i + 1}", Resolve(each.Type)))];
        bool isRow = outputs.Length > (routine.IsProcedure ? 0 : 1);

        // As in PostgreSQL, the result has the collation of the arguments. So have all parameters, if the body is parsed at the call.
        CollationDerivation derived = CollationDerivation.Of(actual, position: 0);
        CollationDerivation inBody = routine.BodyKind == RoutineBodyKind.Text ? derived : default;
        return new RoutineInstance(routine,
            [.. routine.InputTypes.Select((type, i) => inBody.ApplyTo(type == SqlTypes.Any.Oid ? actual[i] : Resolve(type)).AsColumn)],
            isRow ? SqlTypes.RecordOf(outputs) : derived.ApplyTo(Resolve(routine.Result)));

        SqlType Resolve(uint type) => PolymorphicTypes.Resolve(declared, actual, catalog.Types.Get(type), out SqlType result) is null
            ? throw new SqlException(SqlState.DatatypeMismatch, "arguments declared \"anyelement\" are not all alike")
            : result;
    }
}

/// <summary>Resolves an overloaded call among routines and built-in functions, and arranges its arguments in parameter order.</summary>
internal sealed class RoutineResolver(PlanContext plan, FunctionCall call, BoundExpression[] arguments)
{
    /// <summary>
    /// A routine that could take the call. <paramref name="Places"/> maps each argument to its parameter, and <paramref name="IsSpread"/>
    /// is true if the last arguments form a VARIADIC array.
    /// </summary>
    private sealed record Candidate(Routine Routine, SqlFunction Signature, int[] Places, bool IsSpread);

    /// <returns>The routine and its inputs, or null if the call resolves to the built-in function <paramref name="resolved"/>.</returns>
    public (RoutineInstance Instance, BoundExpression[] Inputs)? Resolve(IReadOnlyList<Routine> routines, Scope scope,
        out ResolvedFunction resolved)
    {
        using CastTable.Scope casts = CastTable.Include(plan.Operators.ImplicitCasts);
        IReadOnlyList<SqlFunction> builtIn = call.Name.Schema is null ? FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name) : [];
        SqlType[] types = Array.ConvertAll(arguments, static argument => argument.Type);
        if (call.IsStored && OverloadResolver.CanResolve(builtIn, types))
            routines = [.. routines.Where(each => each.Extension is not null && types.Any(static type => type.Template is not null))];
        List<Candidate> candidates = [.. routines.GroupBy(static routine => routine.Schema)
            .SelectMany(schema => schema.Select(Arrange).OfType<Candidate>().OrderBy(static each => (each.IsSpread, each.Routine.Id)))];

        // Among equal signatures, the first on the search path hides the others.
        List<SqlFunction> visible = [];
        Show(candidates.Where(candidate => plan.ComesFirst(candidate.Routine)));
        visible.AddRange([.. builtIn.Where(IsNotHidden)]);
        Show(candidates);

        ResolvedFunction best = resolved = OverloadResolver.ResolveFunction(visible, call.Name.ToString(), types, call.Position);
        if (candidates.Find(candidate => candidate.Signature == best.Function) is not { } chosen)
            return null;

        // The call in a view or policy was unique when it was defined, so it means the oldest of the routines.
        if (plan is { View: null, Written: null } && candidates.Find(other => other != chosen
            && other.Routine.Schema == chosen.Routine.Schema && other.IsSpread == chosen.IsSpread
            && other.Signature.Arguments.SequenceEqual(chosen.Signature.Arguments)) is { } rival)
        {
            // Overloads are chosen by base types, so a domain cannot decide.
            throw !chosen.IsSpread && !DeclaredTypesOf(rival).SequenceEqual(DeclaredTypesOf(chosen))
                ? SqlException.NotSupported($"Choosing among overloads of {call.Name} that differ only in domains", call.Position)
                : new SqlException(
                    SqlState.AmbiguousFunction, $"function {call.Name}({string.Join<SqlType>(", ", types)}) is not unique", call.Position);
        }

        BoundExpression[] inputs = [.. BindInputs(chosen, best, scope)];
        RoutineInstance instance = RoutineInstance.ForCall(chosen.Routine, plan.Catalog, inputs);
        return (instance, [.. inputs.Select((input, i) => plan.Types.Assign(input, instance.Inputs[i], TypeModifier.None, call.Position))]);

        bool IsNotHidden(SqlFunction function) => !visible.Exists(other => other.Arguments.SequenceEqual(function.Arguments));

        void Show(IEnumerable<Candidate> some)
        {
            foreach (Candidate candidate in some.Where(candidate => IsNotHidden(candidate.Signature)))
                visible.Add(candidate.Signature);
        }
    }

    private static IEnumerable<uint> DeclaredTypesOf(Candidate candidate) =>
        candidate.Places.Select(place => GivenBy(candidate.Routine)[place].Type);

    /// <summary>Returns the parameters that a call supplies. For a procedure these include the output parameters.</summary>
    private static RoutineParameter[] GivenBy(Routine routine) =>
        [.. routine.Parameters.Where(each => each.IsInput || routine.IsProcedure)];

    private Candidate? Arrange(Routine routine)
    {
        RoutineParameter[] parameters = GivenBy(routine);
        int last = parameters.Length - 1;
        bool isSpread = parameters is [.., { Mode: ParameterMode.Variadic }] && !call.IsVariadic && arguments.Length > last;
        int[] places = [.. call.Arguments.Select((argument, i) =>
            argument.Name is { } name ? Array.FindIndex(parameters, each => each.Name == name) : isSpread ? Math.Min(i, last) : i)];
        if (places.Any(place => place < 0 || place > last)
            || parameters.Where((each, i) => each.Default is null && !places.Contains(i)).Any())
            return null;
        if (isSpread ? call.Arguments.Any(static argument => argument.Name is not null) : places.Distinct().Count() < places.Length)
            return null;
        SqlFunction signature = new()
        {
            Name = routine.Name,
            Arguments = Array.ConvertAll(places, TypeAt),
            Result = SqlTypes.Void,
            Bind = static _ => throw new InvalidOperationException("The signature only takes part in overload resolution."),
        };
        return new Candidate(routine, signature, places, isSpread);

        SqlType TypeAt(int place) =>
            plan.Catalog.Types.Get(parameters[place].Type).Base is var type && isSpread && place == last
                ? PolymorphicTypes.ElementOf(type) : type;
    }

    private IEnumerable<BoundExpression> BindInputs(Candidate chosen, ResolvedFunction resolved, Scope scope)
    {
        BoundExpression[] open = [.. arguments.Where((_, i) => PolymorphicTypes.IsExact(chosen.Signature.Arguments[i]))];
        if (open.Length > 0 && Array.TrueForAll(open, static argument => argument.Type == SqlTypes.Unknown))
            throw new SqlException(SqlState.DatatypeMismatch, "could not determine polymorphic type because input has type unknown");
        if (arguments.Where((_, i) => chosen.Signature.Arguments[i] == SqlTypes.AnyArray)
            .Any(static each => each.Type == SqlTypes.AnyArray))
        {
            // A column of pg_statistic has this type, and its rows have elements of different types.
            throw chosen.Routine.InputTypes.Append(chosen.Routine.Result).Contains(SqlTypes.AnyElement.Oid)
                ? new SqlException(SqlState.DatatypeMismatch, "cannot determine element type of \"anyarray\" argument")
                : SqlException.NotSupported("Passing a value of type anyarray to a function", call.Position);
        }

        // The argument for an OUT parameter is not evaluated, but a prepared statement still has to learn its type.
        foreach ((int i, BoundExpression argument) in arguments.Index().Where(static each => each.Item is ParameterValue))
        {
            if (!GivenBy(chosen.Routine)[chosen.Places[i]].IsInput)
                plan.Types.CastImplicitly(argument, resolved.Arguments[i], call.Arguments[i].Position);
        }

        foreach ((int place, RoutineParameter parameter) in GivenBy(chosen.Routine).Index().Where(static each => each.Item.IsInput))
        {
            BoundExpression[] given = [.. Enumerable.Range(0, arguments.Length).Where(i => chosen.Places[i] == place).Select(Convert)];
            yield return given.Length == 0
                ? plan.BindStoredText(() => BindDefault(parameter))
                : chosen.IsSpread && parameter.Mode == ParameterMode.Variadic ? Collect(given, parameter) : given[0];
        }

        BoundExpression BindDefault(RoutineParameter parameter)
        {
            using BindContext.SealScope stored = plan.Under(Seal.Read(parameter.Default!));
            BoundExpression value = plan.Expressions.Bind(StoredSpelling.Read(parameter.Default!), scope);
            return plan.Catalog.Types.Get(parameter.Type) is { IsPseudo: false } type
                ? plan.Types.Assign(value, type, TypeModifier.None, call.Position) : value;
        }

        ArrayValue Collect(BoundExpression[] given, RoutineParameter parameter) =>
            new(plan.Catalog.Types.Get(parameter.Type).Base is { ElementDomain: not null } nested
                ? nested : DomainBinder.CommonTypeOf(given[0].Type, given).Array, given);

        BoundExpression Convert(int i) => arguments[i].Type == SqlTypes.Unknown
            && (PolymorphicDomains.Find(chosen.Signature.Arguments[i], chosen.Signature.Arguments, arguments) ?? DomainOf(i)) is { } domain
                ? plan.Types.CastImplicitly(arguments[i], domain)
                : plan.Types.CastImplicitly(arguments[i], resolved.Arguments[i], call.Arguments[i].Position);

        // Overloads are resolved by base types, but an untyped parameter gets the declared type.
        SqlType? DomainOf(int i) => arguments[i] is ParameterValue
            && plan.Catalog.Types.Get(GivenBy(chosen.Routine)[chosen.Places[i]].Type) is { Parent: not null } declared
            && declared.Base == resolved.Arguments[i] ? declared : null;
    }
}
