using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// Evaluates the operand of CASE, IN, BETWEEN, NULLIF and similar constructs once, although their expansion references it several times.
/// </summary>
internal sealed class SharedOperand(BoundExpression operand, BoundExpression body) : BoundExpression(body.DeclaredType, body.Modifier)
{
    // Repeating an operand doubles the work with each nesting level. A small operand is still repeated, so that the planner can see it.
    private const int RepeatedNodesMax = 1_000;

    private static readonly SqlFunction s_read = new()
    {
        Name = "operand",
        Arguments = [],
        Result = SqlTypes.Unknown,
        Volatility = Volatility.Volatile,
        Bind = static _ => static (_, _) => s_threadValue,
    };

    // Evaluation is synchronous, so a thread-local can hold the value while the body runs.
    [ThreadStatic]
    private static SqlValue s_threadValue;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [operand, body];

    /// <summary>
    /// Calls <paramref name="bindBody"/> with the operand itself, or with a placeholder if the operand is volatile or large.
    /// </summary>
    public static BoundExpression Bind(BoundExpression operand, Func<BoundExpression, BoundExpression> bindBody)
    {
        if (MayRepeat(operand))
            return bindBody(operand);
        return new SharedOperand(operand, bindBody(new FunctionValue(new ResolvedFunction(s_read, [], operand.Type), [])));
    }

    /// <summary>Does the same for several operands. Only the innermost placeholder has a value, so they share one row.</summary>
    public static BoundExpression Bind(BoundExpression[] operands, Func<BoundExpression[], BoundExpression> bindBody)
    {
        BoundExpression[] shared = Array.FindAll(operands, static each => !MayRepeat(each));
        return shared.Length == 0 ? bindBody(operands) : Bind(new RowValue(shared), row => bindBody(Array.ConvertAll(operands,
            each => Array.IndexOf(shared, each) is >= 0 and int at ? new FieldValue(each.Type, each.Modifier, row, at) : each)));
    }

    private static bool MayRepeat(BoundExpression operand) => !VolatilityCheck.IsVolatile(operand) && operand.Size <= RepeatedNodesMax;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue outer = s_threadValue;
        s_threadValue = Operands[0].Evaluate(row, run);
        SqlValue result = Operands[1].Evaluate(row, run);
        s_threadValue = outer;
        return result;
    }
}
