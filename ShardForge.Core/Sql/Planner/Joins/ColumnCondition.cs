using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>An index condition on one key column: a set of equal values, a lower bound or an upper bound.</summary>
/// <remarks><paramref name="Source"/> is the original condition. IS NOT NULL is a condition with none of the three.</remarks>
internal sealed record ColumnCondition(BoundExpression Source, KeyCondition? Equal, KeyBound? Low, KeyBound? High)
{
    /// <summary>
    /// Matches a condition to the key column at <paramref name="position"/>. Returns null if the condition cannot be used in a key.
    /// </summary>
    public static ColumnCondition? Find(TableItem item, IndexMatch match, int position, BoundExpression condition)
    {
        switch (condition)
        {
            case FunctionValue { Function.Name: ("=" or "<" or "<=" or ">" or ">=") and var symbol, Operands: [var left, var right] }
                when symbol == "=" || match.Layout.Columns[position].IsInOrder:
                return IsKey(left, right, right.Type) ? FromComparison(condition, symbol, right, isReversed: false)
                    : IsKey(right, left, left.Type) ? FromComparison(condition, symbol, left, isReversed: true) : null;
            case ArrayComparisonValue { IsMembership: true, Operands: [var left, var array] } when IsKey(left, array, array.Type.Element!):
                return new ColumnCondition(condition, new KeyCondition([], array), null, null);
            case NullTestValue { Operands: [{ Type.IsRow: false } tested] } test
                when match.IsColumn(position, tested) && !match.IsNotNull(position):
                return new ColumnCondition(condition, test.IsNegated ? null : KeyCondition.Null, null, null);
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

    /// <summary>
    /// Matches an OR whose operands each fix several key columns from <paramref name="position"/> on, which is how
    /// <c>(a, b) in ((1, 2), (3, 4))</c> is bound. Returns a condition for each column that all operands fix.
    /// </summary>
    /// <remarks>The operands may have further conjuncts, so the OR must still be checked.</remarks>
    public static List<KeyCondition> FindTuples(TableItem item, IndexMatch match, int position, BoundExpression condition)
    {
        List<KeyCondition> columns = [];
        if (condition is not LogicValue { IsAnd: false, Operands: [LogicValue { IsAnd: true }, _, ..] })
            return columns;
        for (int at = position; at < match.Layout.Columns.Length; at++)
        {
            List<BoundExpression> values = [];
            foreach (BoundExpression operand in condition.Operands)
            {
                if (Conjunction.Split(operand).Select(part => Find(item, match, at, part)?.Equal)
                    .FirstOrDefault(static equal => equal is { Values.Count: 1, ArrayOfValues: null }) is not { } found)
                    return columns;
                values.Add(found.Values[0]);
            }

            columns.Add(new KeyCondition(values, null) { IsPaired = at > position });
        }

        return columns;
    }

    private static ColumnCondition FromComparison(BoundExpression source, string symbol, BoundExpression value, bool isReversed)
    {
        KeyBound bound = new(value, IsInclusive: symbol.Length == 2);
        return symbol == "=" ? new ColumnCondition(source, new KeyCondition([value], null), null, null)
            : symbol[0] == (isReversed ? '<' : '>') ? new ColumnCondition(source, null, bound, null)
            : new ColumnCondition(source, null, null, bound);
    }
}
