using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>A bound aggregate call: the function, its arguments, and its DISTINCT, FILTER and ORDER BY clauses.</summary>
internal sealed class AggregateCall
{
    private bool? _isPlain, _collects;

    public required SqlFunction Function { get; init; }

    /// <summary>Creates the accumulator (transition state) for one group.</summary>
    public required Func<Accumulator> Create { get; init; }

    public required IReadOnlyList<BoundExpression> Arguments
    {
        get;
        init => (field, OnlyArgument) = (value, value is [var only] ? only : null);
    }

    public BoundExpression? OnlyArgument { get; private init; }

    public bool IsDistinct { get; init; }

    public BoundExpression? Filter { get; init; }

    public IReadOnlyList<SortKey> OrderBy { get; init; } = [];

    /// <summary>The slot that receives the result.</summary>
    public required int Slot { get; init; }

    /// <summary>
    /// Whether the aggregate consumes each row immediately and retains none: it has no DISTINCT or ORDER BY, and at most one argument.
    /// </summary>
    public bool IsPlain => _isPlain ??= !IsDistinct && OrderBy.Count == 0 && Arguments.Count <= 1 && !Collects;

    /// <summary>Whether the accumulator retains all its input values, as that of <c>array_agg</c> does.</summary>
    public bool Collects => _collects ??= CollectsValues(Function);

    public static bool CollectsValues(SqlFunction function) => function.RetainsInputs
        || function.Name is "array_agg" or "string_agg" or "xmlagg" or "mode" or "percentile_cont" or "percentile_disc"
        or "json_agg" or "jsonb_agg" or "json_object_agg" or "jsonb_object_agg";

    public IEnumerable<BoundExpression?> Reads => [Filter, .. Arguments, .. OrderBy.Select(static key => key.Value)];

    /// <summary>What an operator reports that it reads for the call. <c>count(a)</c> only tests its argument for NULL.</summary>
    public IEnumerable<BoundExpression?> Needs => Function is { Name: "count", IsNative: true } && IsPlain && OnlyArgument is SlotValue
        ? [Filter, new NullTestValue(OnlyArgument, isNegated: true)] : Reads;

    /// <summary>
    /// Whether the result is independent of the input order. Floating-point sums are not, because rounding depends on the order.
    /// </summary>
    public bool IsOrderFree => OrderBy.Count > 0 || IsCommutative(Function, Arguments);

    public static bool IsCommutative(SqlFunction function, IReadOnlyList<BoundExpression> arguments) =>
        (function.Name is "count" or "min" or "max" or "bool_and" or "bool_or" or "every" or "bit_and" or "bit_or" or "bit_xor")
        || (function.Name is "sum" or "avg"
            && arguments.All(static argument => argument.Type != SqlTypes.Float4 && argument.Type != SqlTypes.Float8));

    /// <summary>The type of the partial state if the aggregate supports partial aggregation on any thread, and null otherwise.</summary>
    public SqlType? PartialType => !IsDistinct && OrderBy.Count == 0 && PureExpressions.AreStable(Arguments)
        && (Filter is null || PureExpressions.IsStable(Filter)) ? (Create() as PartialAccumulator)?.PartialType : null;

    /// <summary>
    /// Returns whether one accumulator can serve both calls. Calls with volatile arguments never share, because each must draw its own
    /// values.
    /// </summary>
    public bool IsSame(AggregateCall other) => (Function.Template ?? Function) == (other.Function.Template ?? other.Function)
        && IsDistinct == other.IsDistinct && Arguments.Count == other.Arguments.Count && SortKey.AllMatch(OrderBy, other.OrderBy)
        && VolatilityCheck.AreSame(Reads, other.Reads);
}
