using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Converts named arguments of built-in functions, as in <c>make_interval(days => 3)</c>, to positional arguments.</summary>
internal static class NamedArguments
{
    /// <exception cref="SqlException">42883: no overload of the function has these argument names.</exception>
    public static FunctionCall Arrange(FunctionCall call)
    {
        int first = call.Arguments.Count;
        for (int i = call.Arguments.Count - 1; i >= 0; i--)
        {
            if (call.Arguments[i].Name is not null)
                first = i;
        }

        if (first == call.Arguments.Count)
            return call;
        Check(call);
        foreach (SqlFunction function in FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name))
        {
            if (Place(call, first, function) is { } arguments)
                return call with { Arguments = arguments };
        }

        // PostgreSQL 18 has named the arguments of these functions.
        if (call.Name.Name.StartsWith("regexp_", StringComparison.Ordinal)
            && FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).Count > 0)
        {
            throw SqlException.NotSupported($"A named argument of {call.Name.Name}", call.Position);
        }

        throw new SqlException(SqlState.UndefinedFunction,
            $"function {call.Name}() does not exist with these names of arguments", call.Position);
    }

    public static void Check(FunctionCall call)
    {
        HashSet<string> names = new(StringComparer.Ordinal);
        foreach (FunctionArgument argument in call.Arguments.SkipWhile(static argument => argument.Name is null))
        {
            if (argument.Name is null)
                throw new SqlException(SqlState.SyntaxError, "positional argument cannot follow named argument", argument.Position);
            if (!names.Add(argument.Name))
            {
                throw new SqlException(SqlState.SyntaxError, $"argument name \"{argument.Name}\" used more than once", argument.Position);
            }
        }
    }

    /// <summary>Returns the arguments in parameter order, with defaults filled in, or null if they do not fit this overload.</summary>
    private static List<FunctionArgument>? Place(FunctionCall call, int first, SqlFunction function)
    {
        FunctionArgument?[] placed = new FunctionArgument?[function.Arguments.Count];
        for (int i = 0; i < call.Arguments.Count; i++)
        {
            FunctionArgument argument = call.Arguments[i];
            int place = i < first ? i : IndexOf(function.ArgumentNames, argument.Name!);
            if (place < 0 || place >= placed.Length || placed[place] is not null)
                return null;
            placed[place] = argument with { Name = null };
        }

        List<FunctionArgument> arguments = [];
        int last = Array.FindLastIndex(placed, static argument => argument is not null);
        for (int i = 0; i < placed.Length; i++)
        {
            if (placed[i] is null && i >= placed.Length - function.OptionalCount && i > last)
                break;
            if (placed[i] is null && function.Defaults[i] is null)
                return null;
            arguments.Add(placed[i]
                ?? new FunctionArgument(call.Position, null, new StringLiteral(call.Position, function.Defaults[i]!)));
        }

        return arguments;
    }

    private static int IndexOf(IReadOnlyList<string?> names, string name)
    {
        for (int i = 0; i < names.Count; i++)
        {
            if (names[i] == name)
                return i;
        }

        return -1;
    }
}
