using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Chooses the access path for one table: the index to scan, and its key range.</summary>
internal sealed class AccessPlanner(PlanContext plan, TableItem item)
{
    // Wrongly choosing an index costs a small factor, but wrongly choosing a full scan can cost any factor. So unless statistics show
    // otherwise, an index is assumed to exclude most rows, and no table is assumed to stay tiny.
    private const double DoubtfulFractionMax = 0.2;
    private const double ScannedRowsMin = 200;

    // Up to this many scans of an OR exclude the rows of the earlier ones by testing their conditions, which takes quadratic time.
    private const int ExcludedScansMax = 16;

    private const int SkippedValuesMax = 4_096;

    // An index entry costs about as much to count as so many bytes of a row, because its neighbours are spread over more SSTables.
    private const int WideRowBytesMin = 200;

    private readonly Selectivity _selectivity = new(plan, [item]);
    private readonly double _rows = item.CountRows(plan);

    /// <summary>
    /// Chooses the cheapest path. A path that gives <paramref name="order"/> is preferred whatever it costs, because the caller compares it
    /// with a sort.
    /// </summary>
    public AccessPath Choose(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        StackGuard.Check();
        if (order is [{ Nearest: not null } distance] && !conditions.Any(VolatilityCheck.IsVolatile)
            && VectorPath.Find(plan, item, conditions, distance) is { } search)
        {
            AccessPath scan = Scan(new IndexPath(item, new IndexMatch(item, item.Table.PrimaryKey), [], []), conditions, []);
            AccessPath exact = Choose(conditions, []);
            return search.TryPlan(plan, conditions, scan, exact) ?? exact;
        }

        AccessPath always = ChooseScans(conditions, order);
        if (always.Node is TableScanNode { IsKeyLookup: true } || conditions.Any(VolatilityCheck.IsVolatile))
            return always;

        // Some paths are usable only for certain parameter values. They are tried at run time, cheapest first. The estimates are those of
        // the path that this execution takes.
        AccessPath expected = always;
        PlanNode node = always.Node;
        foreach ((BoundExpression unless, AccessPath way) in FindOptionalWays(conditions, always, order)
            .Where(each => each.Way.Cost < always.Cost).OrderByDescending(static each => each.Way.Cost))
        {
            node = new ChoiceNode(unless, node, way.Node);
            if (plan.Values.Estimate(_rows, [unless], CountRowsUnless(_rows)) == 0)
                expected = always with { Cost = way.Cost };
        }

        return node == always.Node ? always : expected.Then(node);
    }

    private static Func<SqlValue[], double> CountRowsUnless(double rows) =>
        values => values[0] is { IsNull: false, Boolean: true } ? rows : 0;

    private IEnumerable<(BoundExpression Unless, AccessPath Way)> FindOptionalWays(
        IReadOnlyList<BoundExpression> conditions, AccessPath always, IReadOnlyList<SortKey> order)
    {
        foreach (BoundExpression condition in conditions)
        {
            if (new ImpliedBounds(plan, item).FindOptional(condition) is not var (unless, implied))
                continue;
            BoundExpression[] all = [.. conditions, .. implied];
            AccessPath way = ChooseScans(all, []);
            if (always.IsOrdered)
            {
                AccessPath sorted = way.Then(new SortNode(way.Node, order), CostModel.Sort(way.Rows, way.Rows));
                way = ChooseIndex(all, order, out _) is { IsOrdered: true } ordered && ordered.Cost <= sorted.Cost ? ordered : sorted;
            }

            yield return (unless, way);
        }
    }

    private AccessPath ChooseScans(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        // A long list that is already the key of the best scan gains nothing from a scan for each value.
        AccessPath best = ChooseIndex(conditions, order, out List<BoundExpression> used);
        foreach (BoundExpression choice in conditions.Where(condition => order.Count == 0 && condition is LogicValue { IsAnd: false }))
            best = (used.Contains(choice) && choice.Operands.Count > ExcludedScansMax ? null : TryUnion(choice, conditions, best)) ?? best;
        return best;
    }

    private AccessPath ChooseIndex(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order, out List<BoundExpression> used)
    {
        KnownValues? values = item.Table.Indexes.Any(static index => index.Condition is not null) && !item.IsOneRow(conditions)
            ? plan.Values : null;
        IndexMatch[] matches = [.. item.Table.Indexes.Where(index => plan.Catalog.UnreadableIndexes?.Contains(index) != true)
            .Select(index => new IndexMatch(item, index, values))
            .Where(match => !match.Layout.IsOutdated && match.FitsSession(plan)
                && (match.Layout.Refusal is null || match.Layout.Index.IsPrimary) && match.HoldsAllRowsOf(conditions))];
        IndexPath[] paths = FindPaths(matches, conditions, order);
        IndexPath best = paths.MinBy(path => (!path.IsOrdered, CostOf(path), -path.Used.Count))!;
        plan.Estimates.AffectPlan |= paths.Length > 1 && !best.IsOneRow;
        used = best.Used;
        AccessPath ordinary =
            Scan(best, conditions, order, conditions.Count + order.Count == 0 && best.Range.Index.IsPrimary ? FindNarrower(matches) : null);
        if (best.IsOneRow)
            return ordinary;
        return (Array.Exists(matches, static match => match.Layout.Inverted is not null)
            ? TrySearch(matches, conditions, order, best, ordinary) : null)
            ?? (order.Count == 0 ? TrySkipScan(matches, conditions, ordinary) : null) ?? ordinary;
    }

    /// <summary>For a scan that only counts the rows of a wide table, returns the scan of its smallest complete index, or null.</summary>
    private TableScanNode? FindNarrower(IndexMatch[] matches)
    {
        if (item.KeySlot >= 0 || item.Names.Columns.Any(static column => column.UsedSlot >= 0))
            return null;
        IndexMatch[] complete = Array.FindAll(matches, static match =>
            match.Layout is { Inverted: null, Index: { IsPrimary: false, IsHash: false, IsComputed: false, Condition: null } });
        plan.Estimates.AffectPlan |= complete.Length > 0;
        if (complete.Length == 0 || _rows < TableSampler.QuickRowsMax)
            return null;
        TableStatistics statistics = plan.Estimates.Of(item.Table);
        IndexMatch smallest = complete.MinBy(match => WidthOf(match.Layout.Index))!;
        int entryBytes = WidthOf(smallest.Layout.Index) + WidthOf(item.Table.PrimaryKey);
        return item.Table.Columns.Sum(WidthOfColumn) < WideRowBytesMin + (2 * entryBytes)
            ? null : (TableScanNode)Scan(new IndexPath(item, smallest, [], []), [], []).Node;

        int WidthOf(TableIndex index) => index.Columns.Select(static key => key.ColumnId).Concat(index.Included)
            .Sum(id => WidthOfColumn(item.Table.Columns[item.Table.IndexOfColumn(id)]));

        // A large value is stored apart from its row.
        int WidthOfColumn(Column column) => statistics.Find(column) is not { } found ? 0
            : (int)((found.Width > LargeValue.InlineBytesMax ? LargeValue.PointerBytes : found.Width) * (1 - found.NullFraction));
    }

    /// <summary>Returns the best scan of an index without its first column, or null unless it halves the cost.</summary>
    private AccessPath? TrySkipScan(IndexMatch[] matches, IReadOnlyList<BoundExpression> conditions, AccessPath ordinary)
    {
        AccessPath? best = null;
        foreach (IndexMatch match in matches.Where(static each => each.Layout is { Inverted: null, Ordinals: [>= 0, _, ..] }))
        {
            if (conditions.Any(condition => ColumnCondition.Find(item, match, 0, condition)?.Equal is not null))
                continue;
            IndexPath path = new(item, match, WithImplied(conditions), [], skipsFirst: true);
            if (path.Used.TrueForAll(match.Guarantees))
                continue;
            plan.Estimates.AffectPlan = true;
            if (_rows < TableSampler.QuickRowsMax
                || plan.Estimates.Of(item.Table).Find(item.Table.Columns[match.Layout.Ordinals[0]]) is not { Distinct: not 0 } first)
                continue;

            // Each value is first found, with a request to every shard, and then scanned.
            double values = first.CountDistinct(_rows) + 1;
            double perValue = CostModel.ScanOfAllShards + (plan.Estimates.Shards.Remote * CostModel.RemoteRequest);
            AccessPath scan = Scan(path, conditions, []);
            double cost = scan.Cost + (values * (perValue + (path.PrefixCount * CostModel.ScanOfAllShards)));
            int valuesMax = (int)Math.Min(ordinary.Cost / perValue, SkippedValuesMax);
            if (cost < (best?.Cost ?? ordinary.Cost / 2) && values <= valuesMax)
                best = new(new SkipScanNode((TableScanNode)scan.Node, ordinary.Node, valuesMax), scan.Rows, cost);
        }

        return best;
    }

    private BoundExpression[] WithImplied(IReadOnlyList<BoundExpression> conditions) =>
        [.. conditions, .. conditions.SelectMany(new ImpliedBounds(plan, item).Of)];

    private IndexPath[] FindPaths(IndexMatch[] matches, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        BoundExpression[] known = WithImplied(conditions);
        return [.. matches.Where(static match => match.Layout.Inverted is null)
            .Select(match => new IndexPath(item, match, known, order)).Where(static path => path.IsUseful)];
    }

    private AccessPath Scan(
        IndexPath path, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order, TableScanNode? narrower = null)
    {
        // Conditions that the key range guarantees need no filter.
        TableScanNode scan = new(item.Table, item.Names, path.Range, [.. conditions.Except(path.Covered)])
        {
            Narrower = narrower,
            IsReverse = path.IsReverse,
            IsLarge = plan.Estimates.Shards.Remote > 0 && _rows * _selectivity.Of(path.Used) > PushdownScans.FirstRows,
            PromisedOrder = path.IsOrdered ? order : [],
            KeySlot = item.KeySlot,
            ValueSlot = item.ValueSlot,
        };
        return new AccessPath(scan, path.IsOneRow ? 1 : Math.Max(_rows * _selectivity.Of(conditions), 1), CostOf(path))
        {
            IsOrdered = path.IsOrdered,
            UsesRange = path.Used.Exists(condition => !item.IsOwn(condition) && condition is not FunctionValue { Function.Name: "=" }),
        };
    }

    /// <summary>Returns the best search of an inverted index, or null if the path through an ordered index is better.</summary>
    private AccessPath? TrySearch(
        IndexMatch[] matches, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order, IndexPath path, AccessPath ordinary)
    {
        InvertedPath[] searches = [.. matches.Where(static match => match.Layout.Inverted is not null)
            .Select(match => new InvertedPath(plan, item, match, conditions))
            .Where(static each => each.Used.Count > 0).OrderBy(static each => each.Fraction)];
        if (searches is not [InvertedPath best, ..])
            return null;
        plan.Estimates.AffectPlan |= !path.Range.Index.IsPrimary || path.Used.Count > 0;
        double cost = CostModel.ScanOfAllShards + (plan.Estimates.Shards.Remote * CostModel.RemoteRequest)
            + (Math.Max(_rows, ScannedRowsMin) * Math.Min(best.Fraction, DoubtfulFractionMax) * (1 + CostModel.KeyRead));

        // A scan that only gives the order reads the whole table if few rows match, so it does not compete.
        if (cost >= ordinary.Cost * best.ScanFactor && path.Used.Count > 0)
            return null;
        bool isOrdered = path.IsOrdered
            && new IndexPath(item, new IndexMatch(item, item.Table.PrimaryKey), [], order) is { IsOrdered: true, IsReverse: false };
        IndexPath? inOrder = order.Count > 0 || item.TopOrder.Count == 0 ? null
            : FindPaths(matches, conditions, item.TopOrder).Where(static each => each.IsOrdered).MinBy(CostOf);
        SearchAlternatives? alternatives = searches.Length == 1 && path.Used.Count == 0 && inOrder is null ? null
            : new(_rows, [.. searches.Skip(1).Select(other => Search(other, isCompared: true, others: null))],
                path.Used.Count == 0 ? null : Offer(ordinary), inOrder is null ? null : Offer(Scan(inOrder, conditions, item.TopOrder)));
        InvertedScanNode node = Search(best, isCompared: alternatives is not null, alternatives);
        return new AccessPath(node, Math.Clamp(_rows * best.Fraction, 1, ordinary.Rows), cost)
        {
            IsOrdered = isOrdered,
            UsesRange = best.Used.Exists(condition => !item.IsOwn(condition)),
        };

        InvertedScanNode Search(InvertedPath search, bool isCompared, SearchAlternatives? others) =>
            new(item.Table, item.Names, search.Match.Layout.Index, search.Conditions, (TableScanNode)ordinary.Node)
            {
                PromisedOrder = isOrdered ? order : [],
                RareFraction = search.Fraction,
                Samples = isCompared ? plan.Estimates.TokensOf(item.Table, search.Match.Layout.Index) : [],
                Alternatives = others,
            };

        SearchAlternatives.Scan Offer(AccessPath scan) =>
            new((TableScanNode)scan.Node, scan.Cost * best.ScanFactor, _rows * _selectivity.Of(conditions.Except(best.Used)));
    }

    private double CostOf(IndexPath path)
    {
        TableIndex index = path.Range.Index;
        double rows = Math.Max(_rows, ScannedRowsMin);
        ShardCounts shards = plan.Estimates.ShardsOf(item.Table);
        double perRow = 1 + (shards.RemoteShare * CostModel.RemoteRow);
        if (path.Range.IsExact && index.IsUnique)
            return perRow * Math.Min(path.PrefixCount * CostModel.KeyRead * (index.IsPrimary ? 1 : 2), rows);
        BoundExpression[] narrowing = [.. path.Used.Where(each => !path.Match.Guarantees(each)), .. path.Match.RestatePredicate()];
        double fraction = _selectivity.Of(narrowing);
        bool isCertain = _rows >= TableSampler.QuickRowsMax && plan.Estimates.Of(item.Table).AnalyzedAt > 0
            && index.Condition is null && path.Used.TrueForAll(_selectivity.KnowsValuesOf);

        // A column's NULL fraction does not depend on any parameter, and NULLs are often most of the rows, so the estimate is trusted.
        bool isOfNulls = (path.Range.HasNull || path.Range.SkipsNulls)
            && path.Used.TrueForAll(static condition => condition is NullTestValue);
        if (!isCertain && !isOfNulls && (path.Used.Count > 0 || index.Condition is not null))
            fraction = Math.Min(fraction, DoubtfulFractionMax);

        // One request serves all ranges in a shard, also those of several outer rows. Rows that are not beside their entries need another.
        double requests = path.IsInOneShard ? Math.Min(path.PrefixCount * shards.RemoteShare, shards.Remote) : shards.Remote;
        if (!index.IsPrimary && !path.IsBesideRows)
            requests += Math.Min(rows * fraction * shards.RemoteShare, shards.Remote);
        if (requests > 0 && path.Used.Exists(condition => !item.IsOwn(condition)))
            requests /= CostModel.LookupsPerRequest;
        return (path.PrefixCount * (path.IsInOneShard ? CostModel.ScanOfOneShard : CostModel.ScanOfAllShards))
            + (requests * CostModel.RemoteRequest) + (rows * fraction * perRow * (index.IsPrimary ? 1 : 1 + CostModel.KeyRead));
    }

    /// <summary>
    /// Plans an OR as a union of index scans, one for each operand. A row that several scans find is returned once. Returns null
    /// unless the union is cheaper.
    /// </summary>
    private AccessPath? TryUnion(BoundExpression choice, IReadOnlyList<BoundExpression> conditions, AccessPath single)
    {
        if (conditions.Any(VolatilityCheck.IsVolatile) || single.Node is TableScanNode { IsKeyLookup: true })
            return null;
        plan.Estimates.AffectPlan = true;
        BoundExpression[] operands = [.. choice.Operands];
        List<PlanNode> scans = [];

        // A long OR that cannot be hashed makes a single scan expensive too, because each row is tested against every operand.
        double cost = 0, costMax = operands.Length > ExcludedScansMax && HashedConditions.Of(operands) is null
            ? single.Cost * (1 + (operands.Length * CostModel.Condition)) : single.Cost;
        foreach ((int i, BoundExpression operand) in operands.Index())
        {
            AccessPath part = ChooseIndex([.. Conjunction.Split(operand), .. conditions.Where(other => other != choice)], [], out _);
            cost += part.Cost + CostModel.Rerun;
            if (cost >= costMax || part.Cost >= single.Cost)
                return null;
            scans.Add(i == 0 || operands.Length > ExcludedScansMax ? part.Node : new FilterNode(part.Node,
                [new BooleanTestValue(new LogicValue(isAnd: false, operands[..i]), expected: true, isNegated: true)]));
        }

        PlanNode union = new AppendNode(scans);
        if (operands.Length > ExcludedScansMax)
            union = new DistinctNode(union, [.. item.ReadIdentity()]);
        return new AccessPath(union, single.Rows, cost)
        {
            UsesRange = !item.IsOwn(choice),
        };
    }
}
