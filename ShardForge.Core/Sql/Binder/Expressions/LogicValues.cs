using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>AND or OR over any number of operands, in three-valued logic.</summary>
internal sealed class LogicValue(bool isAnd, IReadOnlyList<BoundExpression> operands) : BoundExpression(SqlTypes.Boolean)
{
    private const int MembershipCountMin = 64;

    private readonly Lazy<HashedConditions?>? _list = isAnd || !HashedConditions.MayPay(operands)
        ? null : new(() => HashedConditions.Of([.. operands]), LazyThreadSafetyMode.PublicationOnly);

    public bool IsAnd { get; } = isAnd;

    private BoundExpression[] Parts => field ??= [.. operands];

    protected override IReadOnlyList<BoundExpression> Children => operands;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        if (_list?.Value is { } list && list.TryFind(row, run, out int first, out bool isUnknown))
            return first < 0 && isUnknown ? SqlValue.Null : SqlValue.From(first >= 0);
        bool hasNull = false;
        foreach (BoundExpression part in Parts)
        {
            SqlValue value = part.Evaluate(row, run);
            if (value.IsNull)
                hasNull = true;
            else if (value.Boolean != IsAnd)
                return value;
        }

        return hasNull ? SqlValue.Null : SqlValue.From(IsAnd);
    }

    /// <summary>
    /// Returns a long <c>a in ($1, $2, …)</c> as <c>a = any (constant)</c>, which is one node to hash and to send instead of thousands.
    /// Returns null for any other expression, or unless <paramref name="fold"/> turns every value into a constant.
    /// </summary>
    public BoundExpression? TryAsMembership(Func<BoundExpression, BoundExpression> fold)
    {
        if (IsAnd || Parts.Length < MembershipCountMin
            || Parts[0] is not FunctionValue { Function: { Name: "=", Schema: null }, Operands: [var key, ParameterValue] } first
            || key.Type is not { IsRow: false, IsArray: false, IsUserDefined: false })
            return null;
        SqlValue[] values = new SqlValue[Parts.Length];
        for (int i = 0; i < values.Length; i++)
        {
            if (Parts[i] is not FunctionValue { Operands: [var left, ParameterValue right] } call || call.Resolved != first.Resolved
                || left != key || right.Type != key.Type || fold(right) is not ConstantValue constant)
                return null;
            values[i] = constant.Value;
        }

        ConstantValue array = new(key.Type.Array, SqlValue.From(SqlArray.Of(key.Type, values)));
        return new ArrayComparisonValue(fold(key), array, first.Resolved, isAll: false);
    }

    protected override bool HasSameData(BoundExpression other) => ((LogicValue)other).IsAnd == IsAnd;
}

internal sealed class NotValue(BoundExpression operand) : BoundExpression(SqlTypes.Boolean)
{
    protected override IReadOnlyList<BoundExpression> Children => field ??= [operand];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue value = operand.Evaluate(row, run);
        return value.IsNull ? value : SqlValue.From(!value.Boolean);
    }
}

/// <summary>IS [NOT] NULL. For a row value, IS NULL means that all fields are NULL, and IS NOT NULL means that none is.</summary>
internal sealed class NullTestValue(BoundExpression operand, bool isNegated) : BoundExpression(SqlTypes.Boolean)
{
    public bool IsNegated { get; } = isNegated;

    protected override IReadOnlyList<BoundExpression> Children => field ??= [operand];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue value = operand.Evaluate(row, run);
        if (!value.IsNull && operand.Type.IsRow)
            return SqlValue.From(Array.TrueForAll(value.Record.Values, field => field.IsNull != IsNegated));
        return SqlValue.From(value.IsNull != IsNegated);
    }

    protected override bool HasSameData(BoundExpression other) => ((NullTestValue)other).IsNegated == IsNegated;
}

/// <summary>IS [NOT] TRUE, FALSE or UNKNOWN. The result is never NULL.</summary>
internal sealed class BooleanTestValue(BoundExpression operand, bool? expected, bool isNegated) : BoundExpression(SqlTypes.Boolean)
{
    private readonly bool? _expected = expected;
    private readonly bool _isNegated = isNegated;

    /// <summary>The operand value that IS TRUE or IS FALSE accepts. Null for IS UNKNOWN and for the negated forms.</summary>
    public bool? Only => _isNegated ? null : _expected;

    public BooleanTestValue With(BoundExpression other) => new(other, _expected, _isNegated);

    public string Words => $"IS {(_isNegated ? "NOT " : "")}{_expected switch { true => "TRUE", false => "FALSE", null => "UNKNOWN" }}";

    protected override IReadOnlyList<BoundExpression> Children => field ??= [operand];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue value = operand.Evaluate(row, run);
        bool? found = value.IsNull ? null : value.Boolean;
        return SqlValue.From(found == _expected != _isNegated);
    }

    protected override bool HasSameData(BoundExpression other) =>
        ((BooleanTestValue)other)._expected == _expected && ((BooleanTestValue)other)._isNegated == _isNegated;
}

/// <summary>IS [NOT] DISTINCT FROM, a comparison that treats NULL as an ordinary value.</summary>
/// <remarks><paramref name="equality"/> compares the two operands when neither is NULL.</remarks>
internal sealed class DistinctTestValue(BoundExpression left, BoundExpression right, BoundExpression equality, bool isNegated)
    : BoundExpression(SqlTypes.Boolean)
{
    public bool IsNegated { get; } = isNegated;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [left, right, equality];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        bool leftIsNull = Operands[0].Evaluate(row, run).IsNull;
        bool rightIsNull = Operands[1].Evaluate(row, run).IsNull;
        bool isDistinct = leftIsNull || rightIsNull ? leftIsNull != rightIsNull : !Operands[2].Evaluate(row, run).Boolean;
        return SqlValue.From(isDistinct != IsNegated);
    }

    protected override bool HasSameData(BoundExpression other) => ((DistinctTestValue)other).IsNegated == IsNegated;
}
