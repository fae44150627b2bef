using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>Turns a simple SQL/JSON path into a <see cref="JsonProbe"/> that holds if the path finds an item, or is true.</summary>
/// <remarks>
/// That is a lax path of members, <c>[*]</c> and filters that compare with constants. It raises no error. It has no negation either, so
/// an unknown result need not be told from a false one. <see cref="PathEvaluator"/> defines the meaning, and runs all other paths.
/// </remarks>
internal sealed class PathProbes(JsonValue variables)
{
    private int _room = JsonProbe.PartsMax;

    public JsonProbe? TryExists(PathExpression path) => path.IsStrict ? null : Follow(path.Body, JsonProbe.Exists, isInFilter: false);

    public JsonProbe? TryMatch(PathExpression path) =>
        path is { IsStrict: false, Body: PathPredicate predicate } ? Test(predicate, isInFilter: false) : null;

    private static JsonProbe? Opened(JsonProbe? probe) => probe is null ? null : new JsonProbe.AnyElement(probe, orItself: true);

    /// <summary>Returns the probe that holds if an item of a node passes the next one.</summary>
    private JsonProbe? Follow(PathNode node, JsonProbe? next, bool isInFilter) => next is null || --_room < 0 ? null : node switch
    {
        PathRoot => isInFilter ? null : next,
        PathCurrent => next,
        MemberStep { Key: { } key } step => Follow(step.Source, Opened(JsonProbe.Member.TryCreate(key, next)), isInFilter),
        AllElementsStep step => Follow(step.Source, Opened(next), isInFilter),
        FilterStep step when Test(step.Condition, isInFilter: true) is { } test =>
            Follow(step.Source, Opened(next == JsonProbe.Exists ? test : new JsonProbe.All([test, next])), isInFilter),
        _ => null,
    };

    private JsonProbe? Test(PathPredicate predicate, bool isInFilter) => --_room < 0 ? null : predicate switch
    {
        PathLogic logic when Test(logic.Left, isInFilter) is { } left && Test(logic.Right, isInFilter) is { } right =>
            logic.IsAnd ? new JsonProbe.All([left, right]) : new JsonProbe.Any([left, right]),
        PathExists exists => Follow(exists.Operand, JsonProbe.Exists, isInFilter),
        PathComparison test when ConstantOf(test.Right) is { } constant =>
            Follow(test.Left, Opened(Comparing(test.Operator, constant)), isInFilter),
        PathComparison test when ConstantOf(test.Left) is { } constant =>
            Follow(test.Right, Opened(Comparing(Mirror(test.Operator), constant)), isInFilter),
        PathStartsWith test when ConstantOf(test.Start) is JsonString start => Follow(test.Operand, Opened(new JsonProbe.Scalar(
            item => item is JsonString text && text.Value.StartsWith(start.Value, StringComparison.Ordinal))), isInFilter),
        _ => null,
    };

    private static string Mirror(string symbol) => symbol switch { "<" => ">", "<=" => ">=", ">" => "<", ">=" => "<=", _ => symbol };

    private static JsonProbe Comparing(string symbol, JsonValue constant)
    {
        PathItems items = new(EvaluationContext.Default, usesZone: false);
        JsonProbe.Scalar any = new(item => items.Compare(symbol, item, constant) == true);
        return constant is JsonNumber number ? new JsonProbe.Number(symbol, number.Value, any)
            : symbol == "==" ? JsonProbe.EqualTo(constant) : any;
    }

    private JsonValue? ConstantOf(PathNode node) =>
        ((node as PathLiteral)?.Value ?? (node is PathVariable variable ? variables.Step(variable.Name) : null))
            is { } value and not (JsonObject or JsonArray) ? value : null;
}
