using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Chooses how a table is read: which index, and which part of it.</summary>
/// <remarks>An index is worth as much as conditions give it a beginning: all columns of a unique one give one row, some columns a few, a
/// bound on the next column a range.</remarks>
internal static class AccessPlanner
{
    public static Access Choose(TableItem item, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        Candidate? best = null;
        foreach (TableIndex index in item.Table.Indexes)
        {
            IndexMatch match = new(item, index);
            if (!match.HoldsAllRowsOf(conditions))
                continue;
            Candidate candidate = Consider(item, match, conditions, order);
            if ((!index.IsHash || candidate.Range.IsExact) && (best is null || candidate.Rank.CompareTo(best.Rank) < 0))
                best = candidate;
        }

        // What the key says need not be looked at again.
        BoundExpression[] filter = [.. conditions.Where(condition => !best!.Covered.Contains(condition))];
        return new Access(
            new TableScanNode(item.Table, item.Names, best!.Range, filter)
            {
                IsReverse = best.IsReverse,
                KeySlot = item.KeySlot,
                ValueSlot = item.ValueSlot
            },
            best.Cost, best.IsOrdered);
    }

    private sealed record Candidate(IndexRange Range, AccessCost Cost, bool IsOrdered, bool IsReverse,
        IReadOnlyList<BoundExpression> Covered, bool IsInOneShard)
    {
        /// <summary>Lower is better.</summary>
        public (AccessCost, int, bool, int, bool) Rank =>
            Cost == AccessCost.OneRow ? default : (Cost, -Range.Conditions.Count, !IsOrdered, -Covered.Count, !IsInOneShard);
    }

    private static Candidate Consider(
        TableItem item, IndexMatch match, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        TableIndex index = match.Layout.Index;
        List<KeyCondition> equal = [];
        List<BoundExpression> covered = [.. conditions.Where(match.Guarantees)];
        bool isSingle = true;
        KeyBound? low = null;
        KeyBound? high = null;
        foreach (IndexColumn column in index.Columns)
        {
            List<ColumnCondition> usable =
                [.. conditions.Select(condition => ColumnCondition.Find(item, match, equal.Count, condition)).OfType<ColumnCondition>()];
            if (usable.Find(static condition => condition.Equal is not null) is { } equality)
            {
                equal.Add(equality.Equal!);
                covered.Add(equality.Source);
                isSingle &= equality.Equal is { Values.Count: 1, ArrayOfValues: null };
                continue;
            }

            ColumnCondition? from = usable.Find(static condition => condition.Low is not null);
            ColumnCondition? to = usable.Find(static condition => condition.High is not null);
            (low, high) = (from?.Low, to?.High);

            // Where NULLs come first, they may be within the range.
            if (match.IsNotNull(equal.Count) || !column.IsNullsFirst)
                covered.AddRange(new[] { from, to }.OfType<ColumnCondition>().Select(static condition => condition.Source));
            break;
        }

        IndexRange range = new(index, equal, low, high);
        AccessCost cost = range.IsExact && index.IsUnique && isSingle ? AccessCost.OneRow
            : equal.Count > 0 ? AccessCost.SomeRows : low is not null || high is not null || index.Condition is not null
            ? AccessCost.Range : AccessCost.Everything;
        bool isReverse = false;
        bool isOrdered = order.Count > 0 && isSingle && IsInOrder(match, equal.Count, order, out isReverse);

        return new Candidate(range, cost, isOrdered, isOrdered && isReverse, covered, match.Layout.IsPlacedWithin(equal.Count));
    }

    /// <summary>Whether the columns of the index behind those with one value are what is wanted, all of them the same way round.</summary>
    private static bool IsInOrder(IndexMatch match, int fixedCount, IReadOnlyList<SortKey> order, out bool isReverse)
    {
        isReverse = false;
        TableIndex index = match.Layout.Index;
        for (int i = 0, at = fixedCount; i < order.Count; i++, at++)
        {
            // Rows with a NULL are alike in a unique index, too.
            if (at == index.Columns.Count)
                return index.IsUnique && i > 0 && Enumerable.Range(fixedCount, i).All(match.IsNotNull);
            IndexColumn column = index.Columns[at];
            if (!match.IsColumn(at, order[i].Value) || !ColumnCondition.HaveSameKeys(match.Layout.Columns[at].Type, order[i].Value.Type))
                return false;
            bool isOpposite = order[i].IsDescending != column.IsDescending;
            bool areNullsRight = match.IsNotNull(at) || order[i].IsNullsFirst == (column.IsNullsFirst != isOpposite);
            if (!areNullsRight || (i > 0 && isOpposite != isReverse))
                return false;
            isReverse = isOpposite;
        }

        return true;
    }
}

/// <summary>What a condition says about one column of an index.</summary>
/// <remarks><paramref name="Source"/>: as it was written.</remarks>
internal sealed record ColumnCondition(BoundExpression Source, KeyCondition? Equal, KeyBound? Low, KeyBound? High)
{
    /// <returns>Null: nothing that a key could be made of.</returns>
    public static ColumnCondition? Find(TableItem item, IndexMatch match, int position, BoundExpression condition)
    {
        switch (condition)
        {
            case FunctionValue { Function.Name: ("=" or "<" or "<=" or ">" or ">=") and var symbol, Operands: [var left, var right] }:
                return IsKey(left, right, right.Type) ? FromComparison(condition, symbol, right, isReversed: false)
                    : IsKey(right, left, left.Type) ? FromComparison(condition, symbol, left, isReversed: true) : null;
            case ArrayComparisonValue { IsMembership: true, Operands: [var left, var array] } when IsKey(left, array, array.Type.Element!):
                return new ColumnCondition(condition, new KeyCondition([], array), null, null);
            case LogicValue { IsAnd: false }:
                // a = 1 or a = 2, which is also what IN stands for.
                List<BoundExpression> values = [];
                foreach (BoundExpression operand in condition.Operands)
                {
                    if (Find(item, match, position, operand) is not { Equal: { ArrayOfValues: null } equal })
                        return null;
                    values.AddRange(equal.Values);
                }

                return new ColumnCondition(condition, new KeyCondition(values, null), null, null);
            default:
                return null;
        }

        bool IsKey(BoundExpression column, BoundExpression value, SqlType type) =>
            match.IsColumn(position, column) && IsFree(item, value) && HaveSameKeys(match.Layout.Columns[position].Type, type);
    }

    private static ColumnCondition FromComparison(BoundExpression source, string symbol, BoundExpression value, bool isReversed)
    {
        KeyBound bound = new(value, IsInclusive: symbol.Length == 2);
        return symbol == "=" ? new ColumnCondition(source, new KeyCondition([value], null), null, null)
            : symbol[0] == (isReversed ? '<' : '>') ? new ColumnCondition(source, null, bound, null)
            : new ColumnCondition(source, null, null, bound);
    }

    /// <summary>Known before a row of the table is read.</summary>
    private static bool IsFree(TableItem item, BoundExpression expression) =>
        !SlotFinder.Any(expression, item.Owns) && !VolatilityCheck.IsVolatile(expression);

    /// <summary>Equal values of both types have the same bytes in a key, and the order is that of the comparison.</summary>
    public static bool HaveSameKeys(SqlType column, SqlType value) => column == value || (IsInteger(column) && IsInteger(value))
        || (IsFloat(column) && IsFloat(value)) || (IsText(column) && IsText(value));

    private static bool IsInteger(SqlType type) => type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8;

    private static bool IsFloat(SqlType type) => type == SqlTypes.Float4 || type == SqlTypes.Float8;

    private static bool IsText(SqlType type) => type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Name;
}
