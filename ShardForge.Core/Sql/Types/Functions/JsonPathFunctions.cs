using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.JsonPaths;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The SQL/JSON path functions and operators (section 9.16.2 of PostgreSQL's manual). Only the <c>_tz</c> variants may compare times with
/// and without a time zone.
/// </summary>
internal static class JsonPathFunctions
{
    private const string Arguments = "(target jsonb, path jsonpath, vars jsonb = {}, silent bool = false)";

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.AddOperator("@?(jsonb, jsonpath) bool", static (arguments, context) =>
            Exists(arguments, context, usesZone: false, isSilent: true));
        catalog.AddOperator("@@(jsonb, jsonpath) bool", static (arguments, context) =>
            ToBoolean(Run(arguments, context, usesZone: false, isSilent: true).Found, isSilent: true));
        foreach (string ending in new[] { "", "_tz" })
        {
            bool usesZone = ending.Length > 0;
            Volatility volatility = usesZone ? Volatility.Stable : Volatility.Immutable;
            catalog.Add($"jsonb_path_exists{ending}{Arguments} bool", (arguments, context) =>
                Exists(arguments, context, usesZone, IsSilent(arguments)), volatility);
            catalog.Add($"jsonb_path_match{ending}{Arguments} bool", (arguments, context) =>
                ToBoolean(Run(arguments, context, usesZone).Found, IsSilent(arguments)), volatility);
            catalog.Add($"jsonb_path_query_array{ending}{Arguments} jsonb", (arguments, context) =>
                SqlValue.From(new JsonArray(Run(arguments, context, usesZone).Found)), volatility);
            catalog.Add($"jsonb_path_query_first{ending}{Arguments} jsonb", (arguments, context) =>
                Run(arguments, context, usesZone).Found is [var first, ..] ? SqlValue.From(first) : SqlValue.Null, volatility);
            catalog.AddRows($"jsonb_path_query{ending}{Arguments} jsonb", _ => (arguments, context) =>
                Run(arguments, context, usesZone).Found.Select(static item => new[] { SqlValue.From(item) }));
        }
    }

    private static bool IsSilent(ReadOnlySpan<SqlValue> arguments) => arguments.Length > 3 && arguments[3].Boolean;

    /// <summary>Tests whether a path matches. A strict path is evaluated completely, so that no error is missed.</summary>
    private static SqlValue Exists(ReadOnlySpan<SqlValue> arguments, EvaluationContext context, bool usesZone, bool isSilent) =>
        Run(arguments, context, usesZone, isSilent, countMax: arguments[1].JsonPath.IsStrict ? int.MaxValue : 1) is (var found, false)
            ? SqlValue.From(found.Count > 0) : SqlValue.Null;

    /// <summary>Evaluates a path. After a suppressed error, returns the items that were found before it.</summary>
    private static (List<JsonValue> Found, bool HasFailed) Run(
        ReadOnlySpan<SqlValue> arguments, EvaluationContext context, bool usesZone, bool isSilent = false, int countMax = int.MaxValue)
    {
        JsonValue variables = arguments.Length > 2 ? arguments[2].Json : JsonObject.Empty;
        if (variables is not JsonObject)
        {
            throw new SqlException(SqlState.InvalidParameterValue, "\"vars\" argument is not an object")
            {
                Detail = "Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.",
            };
        }

        List<JsonValue> found = [];
        try
        {
            new PathEvaluator(arguments[1].JsonPath, arguments[0].Json, variables, context, usesZone).Run(found, countMax);
            return (found, false);
        }
        catch (SqlException error) when ((isSilent || IsSilent(arguments)) && PathItems.IsAboutData(error))
        {
            return (found, true);
        }
    }

    private static SqlValue ToBoolean(List<JsonValue> found, bool isSilent) => found switch
    {
        [JsonBoolean boolean] => SqlValue.From(boolean.Value),
        [{ TypeName: "null" }] => SqlValue.Null,
        _ => isSilent ? SqlValue.Null : throw new SqlException(SqlState.NoSingleJsonItem, "single boolean result is expected"),
    };
}
