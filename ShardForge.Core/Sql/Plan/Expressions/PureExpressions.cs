using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>Tells expressions that need nothing but their row and the parameters: no session, no store, no order of calls. Any thread may
/// compute them, and may do so twice.</summary>
internal static class PureExpressions
{
    public static bool AreAll(IEnumerable<BoundExpression> expressions) => expressions.All(Is);

    public static bool Is(BoundExpression expression) => expression switch
    {
        ArrayComparisonValue any => any.Comparison.Volatility == Volatility.Immutable,
        FunctionValue call => call.Function is { Volatility: Volatility.Immutable, Schema: null },
        CastValue cast => cast.Cast.Volatility == Volatility.Immutable,
        _ => expression is ConstantValue or ParameterValue or SlotValue or LogicValue or NotValue or NullTestValue or BooleanTestValue
            or DistinctTestValue or CaseValue or CoalesceValue or ExtremeValue or NullIfValue or ArrayValue or PatternBound,
    } && AreAll(expression.Operands);
}
