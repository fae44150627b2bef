using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Planner.Costs;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Joins one relation to the relations before it, using the cheapest of nested loop, hash join and merge join.</summary>
/// <remarks>A step depends only on which of the relation's neighbours are already joined, so many join orders share it.</remarks>
internal sealed class JoinStep
{
    // Below this row count the join's sides are not swapped, which keeps the row order of small results predictable.
    private const double SwappedRowsMin = 100;

    // Estimates tend to find a match for every row, so an anti-join is assumed to keep at least this share of them.
    private const double UnmatchedShareMin = 0.2;

    private readonly PlanContext _plan;
    private readonly JoinGraph _graph;
    private readonly JoinRelation _relation;
    private readonly List<BoundExpression> _matching;
    private readonly List<BoundExpression> _local;
    private readonly List<BoundExpression> _joining;
    private readonly List<BoundExpression> _afterwards;
    private readonly MatchedRows _matched;
    private double? _fanOut;

    public JoinStep(PlanContext plan, JoinGraph graph, JoinRelation relation, RelationSet joined)
    {
        _plan = plan;
        _graph = graph;
        _relation = relation;
        _matched = relation.Semi is not { } semi || !joined.Contains(relation.Tested) ? MatchedRows.All
            : semi.IsAnti ? MatchedRows.None : MatchedRows.First;
        RelationSet all = joined | relation.Self;
        List<(BoundExpression Condition, RelationSet Reads)> edges = relation.Edges.FindAll(edge => all.Contains(edge.Reads));
        List<BoundExpression> ready = edges.ConvertAll(static edge => edge.Condition);
        (_matching, _afterwards) = relation.IsOuter ? (relation.On, ready) : (ready, []);
        _local = relation.IsOuter
            ? _matching.FindAll(condition => graph.ReadBy(condition) == relation.Self)
            : [.. edges.Where(edge => edge.Reads == relation.Self).Select(static edge => edge.Condition)];
        _joining = [.. _matching.Except(_local)];
    }

    /// <summary>Whether the step joins on something, as opposed to forming a cross product.</summary>
    public bool IsConnected => _joining.Count > 0 || !_relation.Required.IsEmpty;

    // A semi-join that comes before a relation which it tests is an inner join with the distinct keys of its subquery.
    private JoinItem Item => (_matched == MatchedRows.All ? _relation.Semi : null) ?? _relation.Item!;

    private double Runs => _graph.IsRepeated ? CostModel.CorrelatedRuns : 1;

    private AccessPath Scanned => field ??= Item.Plan(_plan, _local, RowGoal.All);

    private AccessPath Whole => field ??= WithCalls(Scanned);

    private ParameterizedLookup Lookup => field ??=
        new ParameterizedLookup(_plan, Item, _matching, RowGoal.All, stopsAtFirst: _matched != MatchedRows.All);

    private JoinKeys Keys => field ??= new JoinKeys(Item, _joining);

    /// <summary>
    /// The plan for the nullable side of an outer join whose ON has subqueries. That side runs like a correlated subquery.
    /// </summary>
    private AccessPath WithQueries => field ??= JoinPlanner.Plan(_plan, [Item], _matching, RowGoal.All);

    /// <summary>Plans the relation as the first in the join order.</summary>
    public AccessPath Start(RowGoal goal) => _graph.IsRepeated
        ? WithCalls((goal.IsAll ? Lookup : new ParameterizedLookup(_plan, Item, _local, goal)).For(Runs))
        : goal.IsAll ? Whole : WithCalls(Item.Plan(_plan, _local, goal));

    /// <summary>Checks <see cref="JoinRelation.Calls"/> for each row that is scanned, or that a lookup has found.</summary>
    private AccessPath WithCalls(AccessPath access) => _relation.Calls.Aggregate(
        access, static (before, call) => before.Compute(call.Queries).Filter([call.Condition], Selectivity.Unknown));

    /// <summary>
    /// Joins the relation to <paramref name="left"/>. If <paramref name="streams"/> is true, the join must preserve the order of the left
    /// rows.
    /// </summary>
    public AccessPath Extend(JoinOrder left, bool streams)
    {
        if (_relation.Item is null)
            return left.Access.Compute(_relation.Queries).Filter(_relation.On, Selectivity.Unknown);
        AccessPath best = _relation.Queries.Count > 0
            ? Loop(left.Access, WithQueries, left.Access.Rows * WithQueries.Rows, CostModel.Rerun)
            : Candidates(left, streams).MinBy(access => access.CostOf(Runs))!;
        return best.Filter(_afterwards, Selectivity.Unknown);
    }

    private IEnumerable<AccessPath> Candidates(JoinOrder order, bool streams)
    {
        AccessPath left = order.Access;
        double fanOut = _fanOut ??= Whole.Rows * EstimateFraction() * _graph.Selectivity.Of(Keys.Rest);
        double rows = left.Rows * _matched switch
        {
            MatchedRows.First => EstimateMatchedShare(fanOut),
            MatchedRows.None => Math.Max(1 - EstimateMatchedShare(fanOut), UnmatchedShareMin),
            _ => Math.Max(fanOut, _relation.IsOuter ? 1 : 0),
        };
        bool isKept = _graph.IsRepeated && !Item.IsCorrelated && !Item.HasSideEffects;
        if (_relation.IsLateral || isKept || (_joining.Count > 0 && !Item.HasSideEffects && !Item.IsCorrelated))
        {
            AccessPath? batched = Lookup.Batched;
            double found = _relation.Calls.Count == 0 ? rows : rows * Scanned.Rows / Whole.Rows;
            if (batched is not null)
                yield return WithCalls(Loop(left, batched, found, isKept ? 0 : CostModel.BatchedRow));
            if (_relation.IsLateral || isKept)
                yield return WithCalls(Loop(left, Lookup.For(left.Rows * Runs), found, CostModel.Rerun));
            else if (batched is null && (streams || !Lookup.IsFullScan))
                yield return WithCalls(Loop(left, Lookup.For(left.Rows, streams ? 1 : CostModel.LookupFactor), found, CostModel.Rerun));
        }

        // In a query that runs many times, a hash join would rebuild its hash table each time.
        if (_relation.IsLateral || isKept)
            yield break;
        yield return Hash(left, rows, streams);
        if (streams || Keys.Own.Length == 0 || Whole.Rows < SwappedRowsMin)
            yield break;
        if (_relation.IsOuter || _matched != MatchedRows.All || order.Before is not null)
        {
            JoinSide built = new(left.Node, Keys.Outer, [.. order.Tables]);
            PlanNode swapped = new HashJoinNode(Whole.Node, Keys.Own, built, Keys.Rest)
            {
                KeepsBuild = _relation.IsOuter,
                Matched = _matched == MatchedRows.First ? MatchedRows.FirstOfBuild : _matched,
            };

            // This way round, a semi-join has to look at every pair although it returns only one for each row.
            double pairs = _matched == MatchedRows.All ? 0 : left.Rows * fanOut;
            yield return left.Then(swapped, HashCost(Whole.Rows, left.Rows, rows + pairs), rows);
        }

        if (order.Before is null && _relation.Semi is null && Spills(Math.Min(left.Rows, Whole.Rows))
            && TryMerge(order.Last, rows) is { } merged)
            yield return merged;
    }

    private AccessPath Hash(AccessPath left, double rows, bool streams)
    {
        // An existence test needs only one row for each key, so many duplicates are removed before they fill the hash table.
        SemiJoinItem? semi = _matched == MatchedRows.All ? null : _relation.Semi;
        AccessPath built = semi is not null && Keys is { Own: [_, ..], Rest: [] }
            && semi.CountDistinct(_plan, Whole, Keys.Own) < Whole.Rows / 2 ? semi.Deduplicate(_plan, Whole, Keys.Own) : Whole;
        JoinSide side = new(built.Node, Keys.Own, semi is null ? Item.Tables : [semi.Compared]);
        PlanNode node = new HashJoinNode(left.Node, Keys.Outer, side, Keys.Rest)
        {
            KeepsProbe = _relation.IsOuter,
            KeepsOrder = streams,

            // Without keys this is a nested loop, which calls the routines of its outer side whether or not the inner side has rows.
            AlwaysProbes = Keys.Own.Length == 0 && _graph.Relations.Exists(each => each != _relation && each.Calls.Count > 0),
            Matched = _matched,
        };
        return left.Then(node, built.Cost - Whole.Cost + HashCost(left.Rows, built.Rows, rows), rows);
    }

    /// <summary>Estimates the share of the rows that have a match, which repeated keys in the subquery do not raise.</summary>
    private double EstimateMatchedShare(double fanOut) =>
        Math.Min(Math.Min(fanOut, 1), _relation.Semi!.CountDistinct(_plan, Whole, Keys.Own) * EstimateFraction());

    private AccessPath Loop(AccessPath left, AccessPath right, double rows, double rerun) => left.Then(
        new NestedLoopNode(left.Node, right.Node, _relation.IsOuter) { Matched = _matched },
        (left.Rows * (right.Cost + rerun)) + (rows * CostModel.OutputRow), rows) with
    {
        Setup = left.Setup + right.Setup,
    };

    private double HashCost(double probed, double built, double rows) => Whole.CostOf(1) + (built * CostModel.HashInsert)
        + (probed * (Keys.Own.Length == 0 ? built * CostModel.Condition : CostModel.HashProbe)) + (rows * CostModel.OutputRow)
        + (Spills(built) ? (probed + built) * CostModel.SpilledRow : 0);

    private bool Spills(double rows) => rows * CostModel.RowBytes > _plan.HashBytes;

    /// <summary>
    /// Plans a merge join of two tables, if indexes give both in key order. Tried only when neither table fits in a hash table.
    /// </summary>
    private AccessPath? TryMerge(JoinStep first, double rows)
    {
        if (Keys is not { Own: [var own], Outer: [var outer] } || _graph.IsRepeated)
            return null;
        AccessPath left = first.Start(new RowGoal([SortKey.Ascending(outer)]));
        AccessPath right = WithCalls(Item.Plan(_plan, _local, new RowGoal([SortKey.Ascending(own)])));
        if (!left.IsOrdered || !right.IsOrdered)
            return null;
        PlanNode node = new MergeJoinNode(left.Node, outer, new JoinSide(right.Node, [own], Item.Tables), Keys.Rest, _relation.IsOuter);
        return new AccessPath(node, Math.Max(rows, 1),
            left.CostOf(1) + right.CostOf(1) + ((left.Rows + right.Rows + rows) * CostModel.OutputRow));
    }

    /// <summary>
    /// Estimates the selectivity of the join's equalities. Those of one equivalence class count once, and not at all if a constant already
    /// filters both sides.
    /// </summary>
    private double EstimateFraction()
    {
        Selectivity selectivity = _graph.Selectivity;
        double[] equalities = [.. _joining.Except(Keys.Rest).Where(condition => _graph.Equalities.Of(condition)?.Constant is null)
            .GroupBy(condition => (object?)_graph.Equalities.Of(condition) ?? condition).Select(same => same.Max(selectivity.Of))];
        double fraction = equalities.Aggregate(1.0, static (product, each) => product * each);

        // The columns of a composite key are not independent: a table cannot have more key combinations than rows.
        if (equalities.Length > 1)
        {
            double combinations = Math.Min(TableRows(Keys.Own), TableRows(Keys.Outer));
            fraction = Math.Max(fraction, Math.Min(equalities.Min(), 1 / combinations));
        }

        return fraction;

        double TableRows(BoundExpression[] keys) => keys.Max(key => selectivity.Describe(key)?.TableRows ?? CostModel.RowsMax);
    }

    public IEnumerable<ScopeTable> Tables => _relation.Semi is { } semi ? [semi.Compared] : _relation.Item?.Tables ?? [];
}
