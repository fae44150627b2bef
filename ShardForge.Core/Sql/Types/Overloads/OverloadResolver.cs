using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>The overload chosen for one call, with its actual argument and result types.</summary>
/// <remarks>
/// <paramref name="Arguments"/> has the type that each argument must be cast to. Variadic arguments are listed individually.
/// </remarks>
internal sealed record ResolvedFunction(SqlFunction Function, IReadOnlyList<SqlType> Arguments, SqlType Result)
{
    /// <summary>The body for the collation of the arguments, or null if that makes no difference.</summary>
    public FunctionBody? CollatedBody { get; init; }

    public FunctionBody Bind() => CollatedBody ?? Function.Bind(Arguments);
}

/// <summary>Chooses the overload of a function or operator, by the rules in PostgreSQL's chapter on type conversion.</summary>
/// <remarks><code>
/// 1. Take an overload with exactly the argument types.
/// 2. Otherwise consider the overloads that the arguments can be implicitly cast to, and keep
/// 3.   those with the most exact matches,
/// 4.   then those with the most preferred types where a cast is needed,
/// 5.   then, for untyped literals, those that take a string there, or else the category that all take, preferred types first,
/// 6.   then, if all typed arguments have one type, the overload that accepts that type for the literals too.
/// </code>
/// Exactly one overload must remain.
/// </remarks>
internal static class OverloadResolver
{
    /// <exception cref="SqlException">42883 if no overload matches, or 42725 if the call is ambiguous.</exception>
    public static ResolvedFunction ResolveFunction(FunctionCatalog table, string name, IReadOnlyList<SqlType> arguments, int position) =>
        ResolveFunction(table.GetFunctions(name), name, arguments, position);

    public static bool CanResolve(IEnumerable<SqlFunction> functions, IReadOnlyList<SqlType> arguments) =>
        Fit(functions, arguments).Count > 0;

    public static ResolvedFunction ResolveFunction(IEnumerable<SqlFunction> functions, string name, IReadOnlyList<SqlType> arguments,
        int position) =>
        Choose(Fit(functions, arguments), arguments, out bool isAmbiguous)
            ?? throw RefuseNodeTree(functions, arguments, position) ?? RefuseGeometry(name, arguments, position)
                ?? Missing("function", $"{name}({string.Join(", ", arguments)})", isAmbiguous, position);

    /// <summary>Resolves an operator. <paramref name="left"/> is null for a prefix operator.</summary>
    /// <exception cref="SqlException">42883 if no overload matches, or 42725 if the call is ambiguous.</exception>
    public static ResolvedFunction ResolveOperator(FunctionCatalog table, string symbol, SqlType? left, SqlType right, int position)
    {
        if (table.ResolvedOperators.TryGetValue((symbol, left, right), out ResolvedFunction? known))
            return known;
        ResolvedFunction found = ResolveOperator(table.GetOperators(symbol), symbol, left, right, position);
        if ((left is null || IsBuiltIn(left)) && IsBuiltIn(right) && !CastTable.HasDefined)
            table.ResolvedOperators[(symbol, left, right)] = found;
        return found;

        static bool IsBuiltIn(SqlType type) => SqlTypes.TryGet(type.Oid, out SqlType? builtIn) && ReferenceEquals(builtIn, type);
    }

    public static ResolvedFunction ResolveOperator(
        IEnumerable<SqlFunction> operators, string symbol, SqlType? left, SqlType right, int position)
    {
        SqlType[] arguments = left is null ? [right] : [left, right];
        List<Candidate> candidates = Fit(operators.Where(each => each.Arguments.Count == arguments.Length), arguments);
        return ChooseLikeOther(candidates, arguments) ?? Choose(candidates, arguments, out bool isAmbiguous)
            ?? throw RefuseNodeTree(operators, arguments, position) ?? RefuseGeometry(symbol, arguments, position)
                ?? Missing("operator", left is null ? $"{symbol} {right}" : $"{left} {symbol} {right}", isAmbiguous, position);
    }

    /// <summary>PostgreSQL lets a <c>pg_node_tree</c> pass for text. Here it holds SQL, in which a caller would find no nodes.</summary>
    private static SqlException? RefuseNodeTree(IEnumerable<SqlFunction> functions, IReadOnlyList<SqlType> arguments, int position) =>
        arguments.Contains(SqlTypes.NodeTree)
        && CanResolve(functions, [.. arguments.Select(static type => type == SqlTypes.NodeTree ? SqlTypes.Text : type)])
            ? SqlException.NotSupported("Reading a pg_node_tree without pg_get_expr", position) : null;

    // Only a few of PostgreSQL's geometric functions and operators are built.
    private static SqlException? RefuseGeometry(string name, IReadOnlyList<SqlType> arguments, int position) =>
        arguments.Any(SqlTypes.Shapes.Contains) || (arguments.Contains(SqlTypes.Point)
            && arguments.All(static type => type == SqlTypes.Point || type == SqlTypes.Unknown)
            && name is "+" or "-" or "*" or "/" or "<<" or ">>" or "<<|" or "|>>" or ">^" or "<^" or "?-" or "?|" or "line")
            ? SqlException.NotSupported($"\"{name}\" for {string.Join(", ", arguments)}", position) : null;

    private static SqlException Missing(string kind, string call, bool isAmbiguous, int position)
    {
        if (MissingFeatures.IsOverload(call))
            return SqlException.NotSupported($"Function {call}", position);
        string state = isAmbiguous ? SqlState.AmbiguousFunction : SqlState.UndefinedFunction;
        string message = (kind, isAmbiguous) switch
        {
            ("function", true) => $"function {call} is not unique",
            ("function", false) => $"function {call} does not exist",
            (_, true) => $"operator is not unique: {call}",
            _ => $"operator does not exist: {call}",
        };
        string hint = isAmbiguous ? $"Could not choose a best candidate {kind}." : $"No {kind} matches the given name and argument types.";
        return new SqlException(state, message, position) { Hint = $"{hint} You might need to add explicit type casts." };
    }

    /// <summary>
    /// An overload that accepts the arguments. <paramref name="Declared"/> has its parameter types, which may still be polymorphic.
    /// </summary>
    private sealed record Candidate(ResolvedFunction Resolved, IReadOnlyList<SqlType> Declared);

    private static List<Candidate> Fit(IEnumerable<SqlFunction> functions, IReadOnlyList<SqlType> arguments)
    {
        List<Candidate> candidates = [];
        foreach (SqlFunction function in functions)
        {
            if (DeclaredFor(function, arguments.Count) is not { } declared)
                continue;
            bool fits = true;
            for (int i = 0; i < arguments.Count && fits; i++)
                fits = CastTable.CanCast(arguments[i], declared[i], CastContext.Implicit);
            if (fits && PolymorphicTypes.Resolve(declared, arguments, function.Result, out SqlType result) is { } resolved)
                candidates.Add(new Candidate(new ResolvedFunction(function, resolved, result), declared));
        }

        return candidates;
    }

    /// <summary>
    /// Returns an overload's parameter types for a call with <paramref name="count"/> arguments, or null if it cannot take that many.
    /// </summary>
    private static IReadOnlyList<SqlType>? DeclaredFor(SqlFunction function, int count)
    {
        IReadOnlyList<SqlType> declared = function.Arguments;
        int missing = declared.Count - count;
        if (!function.IsVariadic || missing > 0)
            return missing == 0 ? declared : missing > 0 && missing <= function.OptionalCount ? [.. declared.Take(count)] : null;
        SqlType element = PolymorphicTypes.ElementOf(declared[^1]);
        return [.. declared.Take(declared.Count - 1), .. Enumerable.Repeat(element, 1 - missing)];
    }

    /// <summary>For a binary operator with one untyped literal, first assumes that the literal has the other operand's type.</summary>
    private static ResolvedFunction? ChooseLikeOther(List<Candidate> candidates, SqlType[] arguments)
    {
        if (arguments.Length != 2 || (arguments[0] == SqlTypes.Unknown) == (arguments[1] == SqlTypes.Unknown))
            return null;
        SqlType known = arguments[0] == SqlTypes.Unknown ? arguments[1] : arguments[0];
        return candidates.Find(candidate => candidate.Declared[0] == known && candidate.Declared[1] == known)?.Resolved;
    }

    private static ResolvedFunction? Choose(List<Candidate> candidates, IReadOnlyList<SqlType> arguments, out bool isAmbiguous)
    {
        isAmbiguous = false;
        if (candidates.Find(candidate => candidate.Declared.SequenceEqual(arguments)) is { } exact)
            return exact.Resolved;
        List<Candidate> left = KeepBest(candidates, arguments, static (declared, actual) => declared == actual);
        left = KeepBest(left, arguments, static (declared, actual) =>
            declared == actual || (declared.IsPreferred && declared.Category == actual.Category));
        if (left.Count > 1 && arguments.Contains(SqlTypes.Unknown))
            left = ChooseForLiterals(left, arguments);
        isAmbiguous = left.Count > 1;
        return left.Count == 1 ? left[0].Resolved : null;
    }

    /// <summary>
    /// Keeps the candidates with the most arguments that satisfy <paramref name="fitsWell"/>. Untyped literals do not count.
    /// </summary>
    private static List<Candidate> KeepBest(List<Candidate> candidates, IReadOnlyList<SqlType> arguments, Func<SqlType, SqlType,
        bool> fitsWell)
    {
        if (candidates.Count < 2)
            return candidates;
        int[] counts = [.. candidates.Select(candidate =>
            arguments.Where((actual, i) => actual != SqlTypes.Unknown && fitsWell(candidate.Declared[i], actual)).Count())];
        int best = counts.Max();
        return [.. candidates.Where((_, i) => counts[i] == best)];
    }

    private static List<Candidate> ChooseForLiterals(List<Candidate> candidates, IReadOnlyList<SqlType> arguments)
    {
        // PostgreSQL finds trunc($1) ambiguous because of trunc(macaddr). A released build had no such type, and chose float8.
        if (candidates.Exists(static each => each.Declared is [var only] && only == SqlTypes.Float8))
        {
            candidates = candidates.FindAll(
                static each => each.Declared is not [var only] || (only != SqlTypes.MacAddress && only != SqlTypes.MacAddress8));
        }

        // The same holds for age($1) and age(xid).
        if (candidates.Exists(static each => each.Declared is [var only] && only == SqlTypes.TimestampTz))
            candidates = candidates.FindAll(static each => each.Declared is not [var only] || only != SqlTypes.Xid);
        List<Candidate> left = candidates;
        for (int i = 0; i < arguments.Count; i++)
        {
            if (arguments[i] != SqlTypes.Unknown)
                continue;
            int index = i;
            bool takesString = candidates.Exists(candidate => candidate.Declared[index].Category == TypeCategory.String);
            TypeCategory category = takesString ? TypeCategory.String : candidates[0].Declared[index].Category;
            if (!takesString && candidates.Exists(candidate => candidate.Declared[index].Category != category))
                return ChooseLikeKnown(candidates, arguments);
            bool hasPreferred = candidates.Exists(
                candidate => candidate.Declared[index] is var type && type.Category == category && type.IsPreferred);
            left = left.FindAll(
                candidate => candidate.Declared[index] is var type && type.Category == category && (!hasPreferred || type.IsPreferred));
        }

        if (left.Count == 0)
            left = candidates;
        return left.Count == 1 ? left : ChooseLikeKnown(left, arguments);
    }

    /// <summary>The last rule: assumes that untyped literals have the type that all other arguments share.</summary>
    private static List<Candidate> ChooseLikeKnown(List<Candidate> candidates, IReadOnlyList<SqlType> arguments)
    {
        SqlType[] known = [.. arguments.Where(type => type != SqlTypes.Unknown).Distinct()];
        if (known.Length != 1)
            return candidates;
        List<Candidate> alike = candidates.FindAll(candidate =>
            candidate.Declared.All(declared => CastTable.CanCast(known[0], declared, CastContext.Implicit))
            && PolymorphicTypes.Resolve(candidate.Declared, [.. arguments.Select(_ => known[0])], SqlTypes.Void, out _) is not null);
        return alike.Count == 1 ? alike : candidates;
    }
}
