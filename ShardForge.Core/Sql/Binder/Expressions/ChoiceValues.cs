using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>A CASE expression. The operands alternate between WHEN conditions and THEN results, and the ELSE result is last.</summary>
internal sealed class CaseValue(SqlType type, int modifier, IReadOnlyList<BoundExpression> branches) : BoundExpression(type, modifier)
{
    private readonly BoundExpression[] _branches = [.. branches];
    private readonly Lazy<HashedConditions?>? _list = branches.Count / 2 < HashedConditions.CountMin ? null : new(
        () => HashedConditions.Of([.. branches.SkipLast(1).Where(static (_, i) => i % 2 == 0)]), LazyThreadSafetyMode.PublicationOnly);

    protected override IReadOnlyList<BoundExpression> Children => _branches;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        int last = _branches.Length - 1;
        if (_list?.Value is { } list && list.TryFind(row, run, out int first, out _))
            return _branches[first < 0 ? last : (2 * first) + 1].Evaluate(row, run);
        for (int i = 0; i < last; i += 2)
        {
            SqlValue holds = _branches[i].Evaluate(row, run);
            if (!holds.IsNull && holds.Boolean)
                return _branches[i + 1].Evaluate(row, run);
        }

        return _branches[last].Evaluate(row, run);
    }
}

internal sealed class CoalesceValue(SqlType type, int modifier, IReadOnlyList<BoundExpression> operands) : BoundExpression(type, modifier)
{
    private readonly BoundExpression[] _operands = [.. operands];

    protected override IReadOnlyList<BoundExpression> Children => _operands;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        foreach (BoundExpression operand in _operands)
        {
            SqlValue value = operand.Evaluate(row, run);
            if (!value.IsNull)
                return value;
        }

        return SqlValue.Null;
    }
}

/// <summary>GREATEST and LEAST, which skip NULLs.</summary>
internal sealed class GreatestLeastValue(SqlType type, bool isGreatest, IReadOnlyList<BoundExpression> operands)
    : BoundExpression(type, operands.All(operand => operand.Modifier == operands[0].Modifier) ? operands[0].Modifier : TypeModifier.None)
{
    public bool IsGreatest { get; } = isGreatest;

    protected override IReadOnlyList<BoundExpression> Children => operands;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue best = SqlValue.Null;
        for (int i = 0; i < operands.Count; i++)
        {
            SqlValue value = operands[i].Evaluate(row, run);
            if (!value.IsNull && (best.IsNull || Type.Format.Compare(value, best) is var order && (IsGreatest ? order > 0 : order < 0)))
                best = value;
        }

        return best;
    }

    protected override bool HasSameData(BoundExpression other) => ((GreatestLeastValue)other).IsGreatest == IsGreatest;
}

/// <summary>NULLIF. <paramref name="equality"/> compares its two arguments.</summary>
internal sealed class NullIfValue(BoundExpression value, BoundExpression equality) : BoundExpression(value.Type, value.Modifier)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [value, equality];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue isEqual = Operands[1].Evaluate(row, run);
        return !isEqual.IsNull && isEqual.Boolean ? SqlValue.Null : Operands[0].Evaluate(row, run);
    }
}
