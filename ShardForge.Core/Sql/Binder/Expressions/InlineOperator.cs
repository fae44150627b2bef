using System.Runtime.CompilerServices;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// Evaluates the operators that scans spend most of their time in: comparisons of numbers, times and texts, and numeric arithmetic.
/// </summary>
/// <remarks>
/// The results are those of the operators' function bodies. It saves the calls for columns, constants and the body, and the watch for
/// cancellation, which these operators never look at.
/// </remarks>
internal sealed class InlineOperator
{
    private const int Less = 1, Equal = 2, Greater = 4;

    private readonly Kind _kind;
    private readonly int _holds;
    private readonly Operand _left, _right;
    private readonly TypeFormat _format;

    private InlineOperator(Kind kind, int holds, Operand left, Operand right, TypeFormat format) =>
        (_kind, _holds, _left, _right, _format) = (kind, holds, left, right, format);

    private enum Kind
    {
        CompareIntegers,
        Compare,
        Add,
        Subtract,
        Multiply,
    }

    /// <summary>Returns null for any other function.</summary>
    public static InlineOperator? TryCreate(ResolvedFunction resolved, BoundExpression first, BoundExpression second)
    {
        if (resolved.Function is not { Schema: null, IsStrict: true, Name: var name, Arguments: [var left, var right] })
            return null;
        int holds = name switch
        {
            "=" => Equal,
            "<>" => Less | Greater,
            "<" => Less,
            "<=" => Less | Equal,
            ">" => Greater,
            ">=" => Greater | Equal,
            _ => 0,
        };

        // This is "day < date '2024-01-01' + interval '1 month'", whose bound is a timestamp at midnight.
        if (holds != 0 && left == SqlTypes.Date && right == SqlTypes.Timestamp && second is ConstantValue { Value: { IsNull: false } time }
            && Calendar.IsFinite(time.Integer) && time.Integer % Calendar.MicrosecondsPerDay == 0)
        {
            (right, second) = (left, new ConstantValue(left, SqlValue.From(time.Integer / Calendar.MicrosecondsPerDay)));
        }

        bool areNumerics = left == SqlTypes.Numeric && right == left;
        Kind? kind = name switch
        {
            "+" when areNumerics => Kind.Add,
            "-" when areNumerics => Kind.Subtract,
            "*" when areNumerics => Kind.Multiply,
            _ when holds == 0 => null,
            _ when left.Format is IntegerFormat && right.Format is IntegerFormat => Kind.CompareIntegers,
            _ when left != right => null,
            _ when left.Format is DateFormat or MicrosecondsFormat => Kind.CompareIntegers,
            _ => areNumerics || left == SqlTypes.Text || left == SqlTypes.Char ? Kind.Compare : null,
        };
        return kind is { } known ? new InlineOperator(known, holds, new Operand(first), new Operand(second), left.Format) : null;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue left = _left.Read(row, run), right = _right.Read(row, run);
        if (left.IsNull || right.IsNull)
            return SqlValue.Null;
        if (_kind == Kind.CompareIntegers)
            return Test(left.Integer, right.Integer);
        run.Cancellation.ThrowIfCancellationRequested();
        return _kind switch
        {
            Kind.Add => SqlValue.From(left.Numeric + right.Numeric),
            Kind.Subtract => SqlValue.From(left.Numeric - right.Numeric),
            Kind.Multiply => SqlValue.From(left.Numeric * right.Numeric),
            _ => Test(_format.Compare(left, right), 0),
        };
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private SqlValue Test(long left, long right) =>
        SqlValue.From((long)((_holds >> ((left > right ? 1 : 0) + (left >= right ? 1 : 0))) & 1));

    /// <summary>A column, a constant, or any other expression.</summary>
    private readonly struct Operand
    {
        private readonly int _slot = -1;
        private readonly BoundExpression? _other;
        private readonly SqlValue _constant;

        public Operand(BoundExpression value)
        {
            if ((value is CastValue { IsRelabelling: true, Cast.ConvertToLength: null } cast ? cast.Operand : value) is SlotValue column)
                _slot = column.Slot;
            else if (value is ConstantValue constant)
                _constant = constant.Value;
            else
                _other = value;
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public SqlValue Read(SqlValue[] row, EvaluationRun run) =>
            _slot >= 0 ? row[_slot] : _other is null ? _constant : _other.Evaluate(row, run);
    }
}
