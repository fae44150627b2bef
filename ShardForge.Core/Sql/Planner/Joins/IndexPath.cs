using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A candidate scan of one index: equality conditions on its leading columns, and optional bounds on the next column.</summary>
internal sealed class IndexPath
{
    private const double ArrayLengthDefault = 3;

    // Lists on two columns give a key for each combination. Beyond this many, the second list is left to the filter.
    private const double CombinationsMax = 4_096;

    private readonly TableItem _item;
    private readonly IndexMatch _match;
    private readonly List<KeyCondition> _equal = [];

    public IndexPath(TableItem item, IndexMatch match, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        _item = item;
        _match = match;
        TableIndex index = match.Layout.Index;
        Covered = [.. conditions.Where(match.Guarantees)];
        List<BoundExpression> tupleLists = [];
        ColumnCondition? from = null, to = null, notNull = null;
        while (_equal.Count < index.Columns.Count)
        {
            List<ColumnCondition> usable =
                [.. conditions.Select(condition => ColumnCondition.Find(item, match, _equal.Count, condition)).OfType<ColumnCondition>()];
            if (usable.Where(each => each.Equal is not null && CanCombine(each.Equal)).MinBy(static each => CountOf(each.Equal!))
                is { } equality)
            {
                _equal.Add(equality.Equal!);
                Covered.Add(equality.Source);
            }
            else if (conditions.Select(each => (Source: each, Keys: ColumnCondition.FindTuples(item, match, _equal.Count, each)))
                .FirstOrDefault(each => each.Keys.Count > 1 && CanCombine(each.Keys[0])) is { Source: not null } tuples)
            {
                _equal.AddRange(tuples.Keys);
                tupleLists.Add(tuples.Source);
            }
            else
            {
                (from, to) = (usable.Find(static each => each.Low is not null), usable.Find(static each => each.High is not null));
                notNull = (from ?? to) is not null ? null
                    : usable.Find(each => each is { Equal: null, Low: null, High: null } && !Covered.Contains(each.Source));
                break;
            }
        }

        Covered.AddRange(new[] { from, to, notNull }.OfType<ColumnCondition>().Select(static bound => bound.Source));
        Used = [.. Covered, .. tupleLists];
        Range = new IndexRange(index, _equal, from?.Low, to?.High) { SkipsNulls = notNull is not null };
        if (order.Count > 0 && !IsOneRow && FindDirection(order) is { } isReverse)
            (IsOrdered, IsReverse) = (true, isReverse);
        IsOrdered |= order.Count > 0 && IsOneRow;
    }

    public IndexRange Range { get; }

    /// <summary>The conditions that narrow the scan.</summary>
    public List<BoundExpression> Used { get; }

    /// <summary>The conditions that every entry in the range satisfies, which need no filter.</summary>
    public List<BoundExpression> Covered { get; }

    public bool IsOrdered { get; }

    public bool IsReverse { get; }

    public bool IsOneRow => Range.IsExact && Range.Index.IsUnique && _equal.TrueForAll(IsSingle);

    public bool IsInOneShard => _match.Layout.IsPlacedWithin(_equal.Count);

    public bool IsBesideRows => _match.Layout.IsBesideRows;

    public double PrefixCount => _equal.Aggregate(1.0, static (count, each) => each.IsPaired ? count : count * CountOf(each));

    public bool IsUseful => Range.Index.IsHash ? Range.IsExact
        : Range.Index.IsPrimary || Used.Count > 0 || IsOrdered || Range.Index.Condition is not null;

    private bool CanCombine(KeyCondition next) =>
        PrefixCount * CountOf(next) <= Math.Max(CombinationsMax, ArrayLengthDefault * Math.Max(PrefixCount, CountOf(next)));

    private static bool IsSingle(KeyCondition condition) => condition is { IsNull: true } or { Values.Count: 1, ArrayOfValues: null };

    private static double CountOf(KeyCondition condition) => condition.IsNull ? 1 : condition.ArrayOfValues is null ? condition.Values.Count
        : condition.ArrayOfValues is ArrayValue list ? list.Operands.Count : ArrayLengthDefault;

    /// <summary>
    /// Finds the scan direction that gives an order. Entries that are not unique end with the primary key, so they are ordered by that too.
    /// </summary>
    /// <returns>True for a backward scan, false for a forward scan, or null if neither gives the order.</returns>
    private bool? FindDirection(IReadOnlyList<SortKey> order)
    {
        List<(IndexMatch Match, int At)> columns = [.. ColumnsOf(_match)];
        if (!Range.Index.IsUnique || Range.HasNull)
            columns.AddRange(ColumnsOf(new IndexMatch(_item, _item.Table.PrimaryKey)));
        bool? isReverse = null;
        int next = 0;
        foreach (SortKey key in order)
        {
            // Skip the columns that are fixed to one value. A column with several values is read in index order, so it still counts.
            while (next < _equal.Count && IsSingle(_equal[next]))
                next++;
            if (columns.Take(next).Any(column => IsKey(column, key)))
                continue;

            // The remaining sort keys do not matter if the index columns identify the row. Even a unique index allows duplicates with NULL.
            if (next == columns.Count)
                return columns.Skip(_equal.Count).All(static column => column.Match.IsNotNull(column.At)) ? isReverse : null;
            (IndexMatch match, int at) = columns[next++];
            IndexColumn stored = match.Layout.Index.Columns[at];
            bool isOpposite = key.IsDescending != stored.IsDescending;
            bool areNullsRight = match.IsNotNull(at) || key.IsNullsFirst == (stored.IsNullsFirst != isOpposite);
            if (!IsKey((match, at), key) || !areNullsRight || isOpposite != (isReverse ??= isOpposite))
                return null;
        }

        return isReverse ?? false;
    }

    private static IEnumerable<(IndexMatch, int)> ColumnsOf(IndexMatch match) => match.Layout.Columns.Select((_, at) => (match, at));

    private static bool IsKey((IndexMatch Match, int At) column, SortKey key) => column.Match.IsColumn(column.At, key.Value)
        && KeyTypes.HaveSameKeys(column.Match.Layout.Columns[column.At].Type, key.Value.Type);
}
