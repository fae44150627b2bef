using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>Parses the signature strings of built-in functions: <c>name(type, type) result</c>, with catalog type names.</summary>
/// <remarks>
/// <c>variadic</c> before the last parameter lets it repeat, and <c>?</c> after a type makes the parameter optional. A named parameter is
/// written <c>days int4</c>, or <c>days int4 = 0</c> with a default.
/// </remarks>
internal static class Signature
{
    private const string Variadic = "variadic ";

    public static SqlFunction Parse(
        string signature, Func<IReadOnlyList<SqlType>, FunctionBody> bind, Volatility volatility, bool isStrict = true) =>
        Parse(signature, new Work(FunctionKind.Scalar, bind, null, null, []), volatility, isStrict);

    /// <summary>The implementation of a function of any kind.</summary>
    public sealed record Work(
        FunctionKind Kind, Func<IReadOnlyList<SqlType>, FunctionBody>? Bind, Func<IReadOnlyList<SqlType>, SetFunctionBody>? BindRows,
        Func<IReadOnlyList<SqlType>, Func<Accumulator>>? BindAggregate, IReadOnlyList<(string Name, SqlType Type)> Columns);

    public static SqlFunction Parse(string signature, Work work, Volatility volatility, bool isStrict)
    {
        int open = signature.IndexOf('(', StringComparison.Ordinal);
        int close = signature.LastIndexOf(')');
        string list = signature[(open + 1)..close];
        string[] names = list.Length == 0 ? [] : list.Split(", ");
        bool isVariadic = names.Length > 0 && names[^1].StartsWith(Variadic, StringComparison.Ordinal);
        if (isVariadic)
            names[^1] = names[^1][Variadic.Length..];
        Argument[] arguments = Array.ConvertAll(names, ReadArgument);
        return new SqlFunction
        {
            Name = signature[..open],
            Arguments = Array.ConvertAll(arguments, static argument => argument.Type),
            ArgumentNames = Array.ConvertAll(arguments, static argument => argument.Name),
            Defaults = Array.ConvertAll(arguments, static argument => argument.Default),
            Result = TypeOf(signature[(close + 1)..].Trim()),
            Kind = work.Kind,
            Bind = work.Bind
                ?? (static _ => throw new SqlException(SqlState.WrongObjectType, "this function is not a scalar function")),
            BindRows = work.BindRows,
            BindAggregate = work.BindAggregate,
            Columns = work.Columns,
            IsStrict = isStrict,
            IsVariadic = isVariadic,
            OptionalCount = arguments.Count(static argument => argument.IsOptional),
            Volatility = volatility,
        };
    }

    private readonly record struct Argument(string? Name, SqlType Type, bool IsOptional, string? Default);

    private static Argument ReadArgument(string text)
    {
        string[] parts = text.Split(" = ");
        int space = parts[0].IndexOf(' ', StringComparison.Ordinal);
        return new Argument(space < 0 ? null : parts[0][..space], TypeOf(parts[0][(space + 1)..].TrimEnd('?')),
            parts.Length > 1 || text.EndsWith('?'), parts.Length > 1 ? parts[1] : null);
    }

    private static SqlType TypeOf(string name)
    {
        bool isArray = name.EndsWith("[]", StringComparison.Ordinal);
        string element = isArray ? name[..^2] : name;
        return SqlTypes.TryGet(element, out SqlType? type) || (type = BuiltInExtensions.FindType(element)) is not null
            ? isArray ? type.Array : type
            : throw new ArgumentException($"There is no type {element}.", nameof(name));
    }
}
