using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// Recognizes pure expressions, which depend only on the row and the parameters, and not on the session, storage or evaluation order. Any
/// thread may evaluate a pure expression, and may do so more than once.
/// </summary>
internal static class PureExpressions
{
    public static bool AreAll(IEnumerable<BoundExpression> expressions) => expressions.All(Is);

    public static bool Is(BoundExpression expression) => IsPureNode(expression) && AreAll(expression.Operands);

    public static bool AreStable(IEnumerable<BoundExpression> expressions) => expressions.All(IsStable);

    /// <summary>
    /// Returns whether an expression is stable within one statement: pure, except that it may depend on the statement's time, time zone and
    /// formatting settings.
    /// </summary>
    public static bool IsStable(BoundExpression expression) =>
        (IsPureNode(expression) || IsStableNode(expression) || IsTextSearchOfSession(expression)) && AreStable(expression.Operands);

    /// <summary>
    /// Returns whether a stable expression, ignoring its operands, needs the session's settings. A remote node without them could compute a
    /// different result.
    /// </summary>
    public static bool NeedsSettings(BoundExpression expression) =>
        IsTextSearchOfSession(expression) || (!IsPureNode(expression)
            && (TypesOf(expression).Any(IsTime) || expression.Operands.Any(static operand => operand.Type.Format is FloatFormat)));

    private static bool IsPureNode(BoundExpression expression) => expression switch
    {
        ArrayComparisonValue any => any.Comparison.Volatility == Volatility.Immutable,
        FunctionValue call => call.Function is { Volatility: Volatility.Immutable, IsNative: true } && !call.ReadsTextSearchCatalog,
        CastValue cast => cast.Cast.Volatility == Volatility.Immutable,
        _ => expression is ConstantValue or ParameterValue or SlotValue or LogicValue or NotValue or NullTestValue or BooleanTestValue
            or DistinctTestValue or CaseValue or CoalesceValue or GreatestLeastValue or NullIfValue or ArrayValue or ArrayElementValue
            or PatternBound,
    };

    // These read default_text_search_config or the text search objects, which are immutable parts of the context.
    private static bool IsTextSearchOfSession(BoundExpression expression) => expression is FunctionValue { Function.Schema: null } call
        && (call.Function.Volatility == Volatility.Immutable ? call.ReadsTextSearchCatalog
            : call.Function.Volatility == Volatility.Stable && (call.Type == SqlTypes.TsQuery || call.Type == SqlTypes.TsVector)
                && call.Function.Name.Contains("to_ts", StringComparison.Ordinal));

    // Other stable functions, and text conversions of other types, may query the session about the server.
    private static bool IsStableNode(BoundExpression expression) => expression switch
    {
        FunctionValue { Function: { Volatility: Volatility.Stable, Schema: null } function } => expression.Operands.Any(
            static operand => IsTime(operand.Type)) || function.Name is "now" or "transaction_timestamp" or "statement_timestamp"
            or "to_char" or "to_date" or "to_timestamp" or "to_number" or "concat" or "concat_ws" or "format" or "||",
        _ => expression is CastValue { Cast.Volatility: Volatility.Stable } or ContextValue { IsTime: true },
    } && TypesOf(expression).All(static type =>
        IsTime(type) || type.Format is BooleanFormat or IntegerFormat or FloatFormat or NumericFormat or TextFormat or UuidFormat);

    private static IEnumerable<SqlType> TypesOf(BoundExpression expression) =>
        expression.Operands.Select(static operand => operand.Type).Append(expression.Type);

    private static bool IsTime(SqlType type) => type.Category is TypeCategory.DateTime or TypeCategory.TimeSpan;
}
