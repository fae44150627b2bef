using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>An index condition on one key column: a set of equal values, a lower bound or an upper bound.</summary>
/// <remarks><paramref name="Source"/> is the original condition.</remarks>
internal sealed record ColumnCondition(BoundExpression Source, KeyCondition? Equal, KeyBound? Low, KeyBound? High)
{
    /// <summary>
    /// Matches a condition to the key column at <paramref name="position"/>. Returns null if the condition cannot be used in a key.
    /// </summary>
    public static ColumnCondition? Find(TableItem item, IndexMatch match, int position, BoundExpression condition)
    {
        switch (condition)
        {
            case FunctionValue { Function.Name: ("=" or "<" or "<=" or ">" or ">=") and var symbol, Operands: [var left, var right] }:
                return IsKey(left, right, right.Type) ? FromComparison(condition, symbol, right, isReversed: false)
                    : IsKey(right, left, left.Type) ? FromComparison(condition, symbol, left, isReversed: true) : null;
            case ArrayComparisonValue { IsMembership: true, Operands: [var left, var array] } when IsKey(left, array, array.Type.Element!):
                return new ColumnCondition(condition, new KeyCondition([], array), null, null);
            case NullTestValue { IsNegated: false, Operands: [{ Type.IsRow: false } tested] }
                when match.IsColumn(position, tested) && !match.IsNotNull(position):
                return new ColumnCondition(condition, KeyCondition.Null, null, null);
            case LogicValue { IsAnd: false }:
                // Matches a = 1 or a = 2, which is also how IN is bound.
                List<BoundExpression> values = [];
                foreach (BoundExpression operand in condition.Operands)
                {
                    if (Find(item, match, position, operand) is not { Equal: { ArrayOfValues: null, IsNull: false } equal })
                        return null;
                    values.AddRange(equal.Values);
                }

                return new ColumnCondition(condition, new KeyCondition(values, null), null, null);
            default:
                return null;
        }

        bool IsKey(BoundExpression column, BoundExpression value, SqlType type) =>
            match.IsColumn(position, column) && item.IsKnownBeforeScan(value)
                && KeyTypes.HaveSameKeys(match.Layout.Columns[position].Type, type);
    }

    private static ColumnCondition FromComparison(BoundExpression source, string symbol, BoundExpression value, bool isReversed)
    {
        KeyBound bound = new(value, IsInclusive: symbol.Length == 2);
        return symbol == "=" ? new ColumnCondition(source, new KeyCondition([value], null), null, null)
            : symbol[0] == (isReversed ? '<' : '>') ? new ColumnCondition(source, null, bound, null)
            : new ColumnCondition(source, null, null, bound);
    }
}
