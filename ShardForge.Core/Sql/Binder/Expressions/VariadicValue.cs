using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// A call with VARIADIC, as in <c>concat(variadic array['a', 'b'])</c>. The elements of the last argument are passed as separate arguments.
/// </summary>
internal sealed class VariadicValue(ResolvedFunction resolved, BoundExpression[] arguments) : BoundExpression(resolved.Result)
{
    private readonly SqlFunction _function = resolved.Function;

    public SqlFunction Function => _function;

    public override bool IsConstant => _function.Volatility == Volatility.Immutable && base.IsConstant;

    protected override IReadOnlyList<BoundExpression> Children => arguments;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue last = arguments[^1].Evaluate(row, run);
        if (last.IsNull && _function.Name != "format")
            return SqlValue.Null;
        SqlValue[] elements = last.IsNull ? [] : last.Array.Elements;
        int first = arguments.Length - 1;
        SqlValue[] values = new SqlValue[first + elements.Length];
        SqlType[] types = new SqlType[values.Length];
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = i < first ? arguments[i].Evaluate(row, run) : elements[i - first];
            types[i] = i < first ? arguments[i].Type : arguments[^1].Type.Element!;
            if (values[i].IsNull && _function.IsStrict && i < first)
                return SqlValue.Null;
        }

        return FunctionValue.CallWatched(_function.Bind(types), values, run.CallContext);
    }

    protected override bool HasSameData(BoundExpression other) =>
        ((VariadicValue)other)._function == _function && _function.Volatility != Volatility.Volatile;
}
