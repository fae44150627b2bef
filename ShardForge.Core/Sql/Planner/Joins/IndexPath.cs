using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A candidate scan of one index: equality conditions on its leading columns, and optional bounds on the next column.</summary>
internal sealed class IndexPath
{
    private const double ArrayLengthDefault = 3;

    // Further bounds on one column, and an OR with more branches, are left to the filter.
    private const int BoundsMax = 16;

    // Lists on two columns give a key for each combination. Beyond this many, the second list is left to the filter.
    private const double CombinationsMax = 4_096;

    private readonly TableItem _item;
    private readonly IndexMatch _match;
    private readonly List<KeyCondition> _equal = [];

    /// <remarks>With <paramref name="skipsFirst"/>, the conditions begin with the second column (a skip scan).</remarks>
    public IndexPath(
        TableItem item, IndexMatch match, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order, bool skipsFirst = false)
    {
        _item = item;
        _match = match;
        TableIndex index = match.Layout.Index;
        Covered = [.. conditions.Where(match.Guarantees)];
        List<BoundExpression> tupleLists = [];
        if (skipsFirst)
            _equal.Add(KeyCondition.Skipped);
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
                break;
            }
        }

        Range = FindRange(conditions);
        Used = [.. Covered, .. tupleLists];
        if (order.Count > 0 && !IsOneRow && FindDirection(order) is { } isReverse)
            (IsOrdered, IsReverse) = (true, isReverse);
        IsOrdered |= order.Count > 0 && IsOneRow;
    }

    public IndexMatch Match => _match;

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

    /// <summary>The columns of an entry's key. Entries that are not unique end with the primary key.</summary>
    private List<(IndexMatch Match, int At)> KeyColumns(bool withPrimaryKey) =>
        [.. ColumnsOf(_match), .. withPrimaryKey ? ColumnsOf(new IndexMatch(_item, _item.Table.PrimaryKey)) : []];

    /// <summary>Adds all bounds on the column after the equalities, and the row comparisons that begin with it.</summary>
    private IndexRange FindRange(IReadOnlyList<BoundExpression> conditions)
    {
        TableIndex index = _match.Layout.Index;
        (IndexMatch Match, int At)[] rest = [.. KeyColumns(index is { IsUnique: false, IsHash: false }).Skip(_equal.Count)];
        List<ColumnCondition> usable = rest is not [var (match, at), ..] ? []
            : [.. conditions.Select(condition => ColumnCondition.Find(_item, match, at, condition)).OfType<ColumnCondition>()];
        List<ColumnCondition> bounds = [.. usable.Where(static each => (each.Low ?? each.High) is not null).Take(BoundsMax)];
        ColumnCondition? from = bounds.Find(static each => each.Low is not null), to = bounds.Find(static each => each.High is not null);
        ColumnCondition? notNull = bounds.Count > 0 ? null : usable.Find(each => each.Equal is null && !Covered.Contains(each.Source));
        Covered.AddRange(bounds.Append(notNull).OfType<ColumnCondition>().Select(static bound => bound.Source));
        return new IndexRange(index, _equal, from?.Low, to?.High)
        {
            SkipsNulls = notNull is not null,
            Limits = bounds.Count == 0 ? [] :
            [
                .. bounds.Where(each => each != from && each != to).Select(static each => new[] { new KeySpan([], each.Low, each.High) }),
                .. conditions.Where(static each => each is LogicValue { IsAnd: false }).Select(choice => FindSpans([choice], [], rest))
                    .Where(static spans => spans.Length > 1 && Array.Exists(spans, static span => span.Equal.Length > 0)),
            ],
        };
    }

    /// <summary>Returns spans that contain all entries for which the conditions are true, among those that begin with the values.</summary>
    private KeySpan[] FindSpans(IReadOnlyList<BoundExpression> conditions, BoundExpression[] equal, (IndexMatch Match, int At)[] columns)
    {
        StackGuard.Check();
        if (equal.Length == columns.Length)
            return [new KeySpan(equal, Low: null, High: null)];
        (IndexMatch match, int at) = columns[equal.Length];
        List<ColumnCondition> usable =
            [.. conditions.Select(each => ColumnCondition.Find(_item, match, at, each)).OfType<ColumnCondition>()];
        if (usable.Find(static each => each.Equal is { Values.Count: 1, ArrayOfValues: null }) is { } same)
            return FindSpans(conditions, [.. equal, same.Equal!.Values[0]], columns);
        KeySpan own = new(
            equal, usable.Find(static each => each.Low is not null)?.Low, usable.Find(static each => each.High is not null)?.High);
        return (own.Low ?? own.High) is null
            && conditions.FirstOrDefault(static each => each is LogicValue { IsAnd: false, Operands.Count: <= BoundsMax }) is { } choice
            ? [.. choice.Operands.SelectMany(branch => FindSpans(Conjunction.Split(branch), equal, columns))] : [own];
    }

    private bool CanCombine(KeyCondition next) =>
        PrefixCount * CountOf(next) <= Math.Max(CombinationsMax, ArrayLengthDefault * Math.Max(PrefixCount, CountOf(next)));

    private static bool IsSingle(KeyCondition condition) => condition is { IsNull: true } or { Values.Count: 1, ArrayOfValues: null };

    private static double CountOf(KeyCondition condition) =>
        condition.IsNull || ReferenceEquals(condition, KeyCondition.Skipped) ? 1 : condition.ArrayOfValues is null ? condition.Values.Count
        : condition.ArrayOfValues is ArrayValue list ? list.Operands.Count : ArrayLengthDefault;

    /// <summary>
    /// Finds the scan direction that gives an order. Entries that are not unique end with the primary key, so they are ordered by that too.
    /// </summary>
    /// <returns>True for a backward scan, false for a forward scan, or null if neither gives the order.</returns>
    private bool? FindDirection(IReadOnlyList<SortKey> order)
    {
        List<(IndexMatch Match, int At)> columns = KeyColumns(withPrimaryKey: !Range.Index.IsUnique || Range.HasNull);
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
            if (!match.Layout.Columns[at].IsInOrder)
                return null;
            IndexColumn stored = match.Layout.Index.Columns[at];
            bool isOpposite = key.IsDescending != stored.IsDescending;
            bool areNullsRight = match.IsNotNull(at) || key.IsNullsFirst == (stored.IsNullsFirst != isOpposite);
            if (!IsKey((match, at), key) || !areNullsRight || isOpposite != (isReverse ??= isOpposite))
                return null;
        }

        return isReverse ?? false;
    }

    private static IEnumerable<(IndexMatch Match, int At)> ColumnsOf(IndexMatch match) =>
        match.Layout.Columns.Select((_, at) => (match, at));

    private static bool IsKey((IndexMatch Match, int At) column, SortKey key) => column.Match.IsColumn(column.At, key.Value)
        && KeyTypes.HaveSameKeys(column.Match.Layout.Columns[column.At].Type, key.Value.Type);
}
