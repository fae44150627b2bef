using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Tests.Docs;

/// <summary>The tables of docs/reference/sql-functions.md are generated from the function catalog.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1 dotnet test --filter FunctionsPageTests</c> writes them again.</remarks>
[NonParallelizable]
public sealed class FunctionsPageTests
{
    private static readonly ReferencePage s_page = new("sql-functions.md");

    [Test]
    public void Every_function_is_listed_with_its_signatures()
    {
        ILookup<FunctionKind, SqlFunction> kinds = FunctionCatalog.BuiltIn.AllFunctions.ToLookup(static function => function.Kind);
        AssertListed("scalar functions", kinds[FunctionKind.Scalar]);
        AssertListed("aggregate functions", kinds[FunctionKind.Aggregate]);
        AssertListed("window functions", kinds[FunctionKind.Window]);
        AssertListed("set-returning functions", kinds[FunctionKind.Set]);
        AssertListed("extension functions",
            [.. ExtensionFunctions.Uuid.Functions.AllFunctions, .. ExtensionFunctions.Crypto.Functions.AllFunctions]);
    }

    [Test]
    public void Every_operator_is_listed_with_its_operand_types() => s_page.AssertGenerated(
        "operators", ["operator", "types of the left operand", "types after it as a prefix"],
        ByName(FunctionCatalog.BuiltIn.AllOperators)
            .GroupBy(static same => (Infix: Operands(same, 2), Prefix: Operands(same, 1)))
            .Select(static alike => new[] { Names(alike), alike.Key.Infix, alike.Key.Prefix }));

    private static void AssertListed(string marker, IEnumerable<SqlFunction> functions) => s_page.AssertGenerated(
        marker, ["function", "signatures"],
        ByName(functions).Select(static same => new[] { $"`{same.Key}`", Signatures(same) }));

    private static string Names(IEnumerable<IGrouping<string, SqlFunction>> functions) =>
        string.Join(", ", functions.Select(static same => $"`{same.Key}`"));

    private static IEnumerable<IGrouping<string, SqlFunction>> ByName(IEnumerable<SqlFunction> functions) =>
        functions.GroupBy(static function => function.Name).OrderBy(static same => same.Key, StringComparer.Ordinal);

    private static string Signatures(IEnumerable<SqlFunction> overloads) => string.Join(
        "; ", Sorted(overloads.GroupBy(static function => NameOf(function.Result))
            .Select(static same => $"{string.Join(", ", Sorted(same.Select(Arguments)))} → {same.Key}")));

    private static string Arguments(SqlFunction function)
    {
        int required = function.Arguments.Count - function.OptionalCount;
        string arguments = string.Join(", ", function.Arguments.Select((type, at) => at < required ? NameOf(type) : $"[{NameOf(type)}]"));
        return $"({arguments}{(function.IsVariadic ? " …" : "")})";
    }

    private static string Operands(IEnumerable<SqlFunction> operators, int count) => string.Join(
        ", ", Sorted(operators.Where(each => each.Arguments.Count == count).Select(static each => NameOf(each.Arguments[0]))));

    private static string NameOf(SqlType type) =>
        type is { Name: ['_', ..], Element: { } element } ? $"{NameOf(element)}[]" : type.Name;

    private static IEnumerable<string> Sorted(IEnumerable<string> texts) => texts.Distinct().Order(StringComparer.Ordinal);
}
