using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>A parsed jsonpath value.</summary>
/// <remarks>
/// If <paramref name="IsStrict"/> is true, a missing item is an error. In lax mode it gives no result, and arrays are unwrapped
/// automatically.
/// </remarks>
internal sealed record PathExpression(bool IsStrict, PathNode Body)
{
    public override string ToString() => PathText.Write(this);
}

/// <summary>
/// A node of a path expression. It evaluates to a sequence of items, or to true, false or unknown if it is a <see cref="PathPredicate"/>.
/// </summary>
internal abstract record PathNode;

internal sealed record PathLiteral(JsonValue Value) : PathNode;

/// <summary>The root item, <c>$</c>.</summary>
internal sealed record PathRoot : PathNode;

/// <summary>The current item of a filter, <c>@</c>.</summary>
internal sealed record PathCurrent : PathNode;

/// <summary>The keyword <c>last</c> in a subscript, which is the index of the last element.</summary>
internal sealed record PathLast : PathNode;

internal sealed record PathVariable(string Name) : PathNode;

// ---- accessors

internal abstract record PathStep(PathNode Source) : PathNode;

/// <summary>The member accessor <c>.key</c>, or <c>.*</c> if the key is null.</summary>
internal sealed record MemberStep(PathNode Source, string? Key) : PathStep(Source);

/// <summary>The wildcard array accessor <c>[*]</c>.</summary>
internal sealed record AllElementsStep(PathNode Source) : PathStep(Source);

/// <summary>An array accessor such as <c>[0, 2 to last]</c>.</summary>
internal sealed record ElementsStep(PathNode Source, IReadOnlyList<PathSubscript> Subscripts) : PathStep(Source);

internal sealed record PathSubscript(PathNode First, PathNode? Last);

/// <summary>
/// The recursive wildcard, as in <c>.**{1 to 3}</c>, which selects the items at those depths. If both bounds are <see cref="LeavesOnly"/>,
/// it selects the scalars.
/// </summary>
internal sealed record DescendantsStep(PathNode Source, int First, int Last) : PathStep(Source)
{
    /// <summary>The value of the bound <c>last</c>.</summary>
    public const int LeavesOnly = int.MaxValue;
}

/// <summary>An item method such as <c>.size()</c>. Only <c>.datetime("template")</c> takes an argument.</summary>
internal sealed record MethodStep(PathNode Source, string Name, string? Argument) : PathStep(Source);

/// <summary>A filter such as <c>? (@.price > 5)</c>.</summary>
internal sealed record FilterStep(PathNode Source, PathPredicate Condition) : PathStep(Source);

// ---- arithmetic

/// <summary>A unary plus or minus.</summary>
internal sealed record PathSign(char Operator, PathNode Operand) : PathNode;

internal sealed record PathArithmetic(char Operator, PathNode Left, PathNode Right) : PathNode;

// ---- predicates

internal abstract record PathPredicate : PathNode;

/// <summary>A comparison with one of <c>== != &lt; &lt;= &gt; &gt;=</c>.</summary>
internal sealed record PathComparison(string Operator, PathNode Left, PathNode Right) : PathPredicate;

internal sealed record PathLogic(bool IsAnd, PathPredicate Left, PathPredicate Right) : PathPredicate;

internal sealed record PathNot(PathPredicate Operand) : PathPredicate;

internal sealed record PathIsUnknown(PathPredicate Operand) : PathPredicate;

internal sealed record PathExists(PathNode Operand) : PathPredicate;

internal sealed record PathStartsWith(PathNode Operand, PathNode Start) : PathPredicate;

internal sealed record PathLikeRegex(PathNode Operand, string Pattern, string Flags) : PathPredicate
{
    /// <summary>The flags translated to PostgreSQL's regular expression flags. Without <c>s</c>, a dot does not match a newline.</summary>
    public string Options
    {
        get
        {
            bool stopsAtLines = !Flags.Contains('s', StringComparison.Ordinal);
            bool knowsLines = Flags.Contains('m', StringComparison.Ordinal);
            string lines = (stopsAtLines, knowsLines) switch { (true, true) => "n", (true, false) => "p", (false, true) => "w", _ => "s" };
            return lines + (Flags.Contains('i', StringComparison.Ordinal) ? "i" : "") + (Flags.Contains('q', StringComparison.Ordinal) ? "q" : "");
        }
    }
}
