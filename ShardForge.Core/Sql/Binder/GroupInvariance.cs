using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Decides whether an expression treats all rows with equal keys alike, so that it may be moved below their grouping.</summary>
/// <remarks>
/// Equal values need not be the same: <c>1.0</c> and <c>1.00</c>, <c>0</c> and <c>-0</c>, <c>'1 month'</c> and <c>'30 days'</c>, or
/// <c>'Mara'</c> and <c>'MARA'</c> where case is ignored. Below <c>group by name</c>, the filter <c>name collate "C" like 'Ma%'</c> would
/// take some rows out of a group, and its total would be wrong. Only a comparison by the key's own equality, or a test for NULL, is known
/// not to tell such values apart. The same holds for window partitions, DISTINCT and set operations.
/// </remarks>
/// <param name="keys">The values by which rows count as equal.</param>
/// <param name="varies">Whether a slot can differ between such rows, unlike one of an outer query.</param>
internal sealed class GroupInvariance(IReadOnlyList<BoundExpression> keys, Func<int, bool> varies)
{
    private enum Sameness
    {
        Unknown,
        Equal,
        Identical,
    }

    /// <summary>Returns whether the expression has equal values in all rows with equal keys.</summary>
    public bool Holds(BoundExpression value) => Of(value) != Sameness.Unknown;

    private Sameness Of(BoundExpression value)
    {
        bool isKey = keys.Any(value.Matches);
        if (isKey && KeyTypes.HasOneForm(value.Type))
            return Sameness.Identical;
        Sameness operands = value is SlotValue slot ? (isKey || varies(slot.Slot) ? Sameness.Unknown : Sameness.Identical)
            : value.Operands.Select(Of).DefaultIfEmpty(Sameness.Identical).Min();
        return operands switch
        {
            Sameness.Identical => Sameness.Identical,
            Sameness.Equal when IsTestOfEquals(value) => Sameness.Identical,
            Sameness.Equal when value is CastValue { IsRelabelling: true } cast && KeyTypes.HaveSameKeys(cast.Operand.Type, cast.Type) =>
                Sameness.Equal,
            _ => isKey ? Sameness.Equal : Sameness.Unknown,
        };
    }

    private static bool IsTestOfEquals(BoundExpression value) => value switch
    {
        FunctionValue { Operands: [var left, var right] } call => Compares(call.Function.Name, left.Type, right.Type),
        ArrayComparisonValue { Operands: [var left, { Type.Element: { } element }] } any =>
            Compares(any.Comparison.Name, left.Type, element),
        DistinctTestValue { Operands: [var left, var right, _] } => Compares("=", left.Type, right.Type),
        _ => value is NullTestValue,
    };

    private static bool Compares(string symbol, SqlType left, SqlType right) =>
        symbol is "=" or "<>" or "<" or "<=" or ">" or ">=" && KeyTypes.HaveSameKeys(left, right) && left.Format.HasOrder;
}
