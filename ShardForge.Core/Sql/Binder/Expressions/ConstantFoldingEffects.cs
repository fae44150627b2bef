using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// Reproduces the effects of PostgreSQL's constant folding that clients can observe: type modifiers of results, and errors at plan time.
/// </summary>
/// <remarks><code>
/// case when true then a::varchar(2) else b end             is a varchar(2)
/// coalesce(a, 1 / 0)                                       fails even if no row needs the division
/// select a where false union all select b::varchar(2)      is a varchar(2)
/// </code>
/// The expression is not rewritten, because views, tables and prepared statement descriptions use its type as written.
/// </remarks>
internal sealed class ConstantFoldingEffects(int width, int parameterCount)
{
    private readonly Dictionary<int, Folded> _innerColumns = [];

    private readonly record struct Folded(int Modifier, SqlValue? Value = null)
    {
        public bool IsNull => Value is { IsNull: true };
    }

    /// <summary>The first error that folding a constant raised, not counting branches that folding removes.</summary>
    public SqlException? Error { get; private set; }

    /// <summary>
    /// Whether references to the columns of simple subqueries are replaced by their defining expressions (subquery pull-up).
    /// </summary>
    public bool LooksInside { get; init; }

    /// <summary>A row with the values of the subquery columns that are constant, and NULL in every other slot.</summary>
    private SqlValue[] Row => field ??= new SqlValue[width];

    public int ModifierOf(BoundExpression expression) => Fold(expression).Modifier;

    public bool NeverHolds(BoundExpression condition) => condition switch
    {
        LogicValue { IsAnd: true } => condition.Operands.Any(NeverHolds),
        LogicValue => condition.Operands.All(NeverHolds),
        _ => Fold(condition).Value is { IsNull: true } or { Boolean: false },
    };

    private Folded Fold(BoundExpression expression)
    {
        StackGuard.Check();
        return expression switch
        {
            ConstantValue constant => new(constant.ChosenModifier ?? constant.Modifier, constant.Value),
            SlotValue { Definition: { Table.RelationOid: 0 } inner } column when LooksInside && inner.Query.CanBePulledUp =>
                FoldColumn(column.Slot, inner),
            { Operands.Count: 0 } => new(expression.Modifier),
            CaseValue => FoldCase(expression.Operands),
            CoalesceValue => FoldCoalesce(expression.Operands),
            LogicValue logic => FoldLogic(logic),
            _ => FoldCall(expression),
        };
    }

    private Folded FoldColumn(int slot, SubqueryColumn column)
    {
        if (!_innerColumns.TryGetValue(slot, out Folded folded))
        {
            folded = Fold(column.Value);
            _innerColumns[slot] = folded = column.Table.IsNullable ? folded with { Value = null } : folded;
            if (folded.Value is { } value && slot < width)
                Row[slot] = value;
        }

        return folded;
    }

    private Folded FoldCase(IReadOnlyList<BoundExpression> branches)
    {
        List<Folded> open = [];
        int last = branches.Count - 1;
        for (int i = 0; i < last; i += 2)
        {
            if (Fold(branches[i]).Value is not { } holds)
                open.Add(Fold(branches[i + 1]));
            else if (holds is { IsNull: false, Boolean: true })
                last = i + 1;
        }

        Folded otherwise = Fold(branches[last]);
        return open.Count == 0 ? otherwise : new(Common([.. open, otherwise]));
    }

    private Folded FoldCoalesce(IReadOnlyList<BoundExpression> operands)
    {
        List<Folded> open = [];
        for (int i = 0; i < operands.Count && open is not [.., { Value: not null }]; i++)
        {
            if (Fold(operands[i]) is { IsNull: false } operand)
                open.Add(operand);
        }

        return open switch
        {
            [] => new(TypeModifier.None, SqlValue.Null),
            [var only] => only,
            _ => new(Common(open)),
        };
    }

    private Folded FoldLogic(LogicValue logic)
    {
        SqlValue? result = SqlValue.From(logic.IsAnd);
        foreach (BoundExpression operand in logic.Operands)
        {
            SqlValue? value = Fold(operand).Value;
            if (value is { IsNull: false } known && known.Boolean != logic.IsAnd)
                return new(TypeModifier.None, known);
            if (result is not null && value is not { IsNull: false })
                result = value;
        }

        return new(TypeModifier.None, result);
    }

    private Folded FoldCall(BoundExpression call)
    {
        List<Folded> operands = [.. call.Operands.Select(Fold)];
        if (call is NullIfValue && operands[1].IsNull)
            return operands[0];
        int modifier = call is NullIfValue ? operands[0].Modifier : call is GreatestLeastValue ? Common(operands) : call.Modifier;
        if (call is FunctionValue { Function.IsStrict: true } or CastValue && operands.Exists(static operand => operand.IsNull))
            return new(modifier, SqlValue.Null);
        bool isConstant = operands.TrueForAll(static operand => operand.Value is not null) && PureExpressions.Is(call);
        return new(modifier, isConstant ? Compute(call) : null);
    }

    // Any parameters and non-constant columns left in the call cannot affect its result, so they are evaluated as NULL.
    private SqlValue? Compute(BoundExpression call)
    {
        try
        {
            SqlValue[] nulls = new SqlValue[parameterCount];
            EvaluationRun run =
                new() { Parameters = nulls, Context = EvaluationContext.Default, GivesUpLongCalls = true };
            return call.Evaluate(Row, run);
        }
        catch (OperationCanceledException)
        {
            return null;
        }
        catch (SqlException error)
        {
            Error ??= error;
            return null;
        }
    }

    private static int Common(List<Folded> values) =>
        values.TrueForAll(value => value.Modifier == values[0].Modifier) ? values[0].Modifier : TypeModifier.None;
}
