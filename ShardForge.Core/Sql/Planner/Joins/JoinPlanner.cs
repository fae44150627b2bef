using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Chooses the join order.</summary>
/// <remarks><code>
/// JoinItem ─► JoinGraph (relations, conditions) ─► JoinPlanner (order) ─► JoinStep (method) ─► Lookup, AccessPlanner (index)
/// </code>
/// The search is dynamic programming as in System R (Selinger et al., 1979): the best order of each set of relations is extended by one
/// more relation, avoiding cross products where possible. Above eight relations it becomes a beam search, which keeps only the most
/// promising sets of each size.
/// </remarks>
internal sealed class JoinPlanner
{
    private const int ExhaustiveRelationsMax = 8;

    // The beam width is this budget divided by the number of relations.
    private const int BeamBudget = 128;

    // Above this many relations, each step compares only the first few candidates. Comparing all of them takes cubic time.
    private const int GreedyRelationsMax = 100, CandidatesMax = 4;

    // Another order must be clearly cheaper to replace the order in which the query was written.
    private const double Tolerance = 0.98;

    // A vector search is not forced on a join that is expected to keep a smaller share of the table's rows.
    private const double JoinedShareMin = 0.05;

    private readonly PlanContext _plan;
    private readonly JoinGraph _graph;
    private readonly Dictionary<(JoinRelation, RelationSet), JoinStep> _steps = [];

    private JoinPlanner(PlanContext plan, JoinGraph graph)
    {
        _plan = plan;
        _graph = graph;
    }

    /// <summary>
    /// Plans the join of <paramref name="items"/> under all the <paramref name="conditions"/>, whose subqueries are in
    /// <see cref="SubqueryBinder.ConditionSubqueries"/>.
    /// </summary>
    public static AccessPath Plan(PlanContext plan, IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        StackGuard.Check();
        if (items.Count == 0)
            return Check(conditions, plan.Subqueries.ConditionSubqueries.NeededBy(conditions));
        if (items is [TableItem table] && goal.IsAll && conditions.All(condition => condition is FunctionValue && table.IsOwn(condition)))
            return table.Plan(plan, conditions, goal);
        foreach (TableItem item in items.OfType<TableItem>())
            item.TopOrder = double.IsFinite(goal.Rows) && goal.Order.All(key => item.IsOwn(key.Value)) ? goal.Order : [];
        if (goal.Order is [{ Nearest: { } nearest } distance])
        {
            // A search needs the values of its thresholds when it starts, so their subqueries run first.
            DistanceThreshold[] thresholds =
                [.. conditions.Select(new ThresholdFinder(plan, items, distance.Value).Find).OfType<DistanceThreshold>()];
            goal = goal with { Order = [distance with { Nearest = nearest with { Thresholds = [.. nearest.Thresholds, .. thresholds] } }] };
            if (plan.Subqueries.ConditionSubqueries.NeededBy(thresholds.SelectMany(static each => each.Reads)) is [_, ..] needed)
                return new JoinPlanner(plan, new JoinGraph(plan, items, conditions, needed, goal)).Plan(goal, Check([], needed).Node);
        }

        JoinPlanner lazy = new(plan, new JoinGraph(plan, items, conditions, computed: [], goal));
        AccessPath access = lazy.Plan(goal);

        // An uncorrelated scalar subquery can supply an index key if it is evaluated before the scan. Unless that is much cheaper, it is
        // evaluated only when a row needs it, because it may fail.
        Subquery[] first = [.. lazy._graph.Relations.Where(static relation => relation.Item is null)
            .SelectMany(static relation => relation.Queries).Where(static query => query.IsSingleValue).Distinct()];
        if (first.Length == 0 || conditions.Any(static condition => condition is ConstantValue { Value.Boolean: false }))
            return access;
        AccessPath start = Check([], first);
        AccessPath eager = new JoinPlanner(plan, new JoinGraph(plan, items, conditions, first, goal)).Plan(goal, start.Node);
        return lazy.Rank(eager, goal) < lazy.Rank(access with { Setup = access.Setup - start.Setup }, goal) / 2
            ? eager with { Setup = eager.Setup + start.Setup, Cost = eager.Cost + start.Cost } : access;
    }

    /// <summary>Returns a plan that produces one row if the conditions, which read no table, are true.</summary>
    /// <remarks>A condition with side effects comes after the others, and is evaluated only if all before it are true.</remarks>
    private static AccessPath Check(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<Subquery> queries)
    {
        AccessPath access = new(new SingleRowNode(), Rows: 1, CostModel.OutputRow);
        if (conditions.Count < 2 || !queries.Any(static query => query.HasSideEffects))
            return access.Compute(queries).Filter(conditions, fraction: 1);
        SubquerySet pending = new(queries);
        ILookup<bool, BoundExpression> hasEffects = conditions.ToLookup(
            condition => VolatilityCheck.IsVolatile(condition) || pending.NeededBy([condition]).Exists(static each => each.HasSideEffects));
        return hasEffects[true].Select(static condition => new[] { condition }).Prepend([.. hasEffects[false]])
            .Aggregate(access, (before, some) => before.Compute(pending.Take(some)).Filter(some, fraction: 1));
    }

    private AccessPath Plan(RowGoal goal, PlanNode? start = null)
    {
        _plan.Estimates.AffectPlan |= _graph.Relations.Count > 1;
        JoinRelation[] firsts = [.. _graph.Relations.Where(static relation => relation.CanBeFirst)];
        AccessPath best = Search([.. firsts.Select(relation => Start(relation, RowGoal.All))], streams: false);
        if (!goal.IsAll && PlanStreaming(firsts, goal, best) is { } streaming
            && (Rank(streaming, goal) <= Rank(best, goal) || IsSafeSearch(streaming, best, goal)))
        {
            best = streaming;
        }

        if (_graph.Gates.Count > 0)
            best = best.After(Check(_graph.Gates, _graph.QueriesOf(_graph.Gates)).Node);
        best = start is null ? best : best.After(start);
        PlanVerifier.Verify(_plan.Layout, best, goal.Order);
        return best;
    }

    /// <summary>Whether a search of a vector index falls back on the very scan of the other plan, and so costs little more.</summary>
    /// <remarks>The guesses for a pattern, a tag and a threshold multiply to almost no rows, although most rows may pass them.</remarks>
    private bool IsSafeSearch(AccessPath streaming, AccessPath other, RowGoal goal)
    {
        if (goal.Order is not [{ Nearest: not null }] || !streaming.IsOrdered
            || streaming.Node.AndAllBelow().OfType<VectorScanNode>().FirstOrDefault() is not { Exact.Estimate: { } exact } search)
        {
            return false;
        }

        return _graph.Items.Count == 1 || (other.Rows >= exact.Rows * JoinedShareMin && other.Node.AndAllBelow().Any(node =>
            ((node as TableScanNode)?.Names ?? (node as InvertedScanNode)?.Names) == search.Rows.Names
            && node.Estimate?.Cost >= exact.Cost));
    }

    /// <summary>Looks for a plan that needs no sort, and so stops reading its first relation when the consumer has enough rows.</summary>
    private AccessPath? PlanStreaming(JoinRelation[] firsts, RowGoal goal, AccessPath whole)
    {
        List<JoinOrder> starts = [];
        bool isAlone = _graph.Relations.Count == 1;
        foreach (JoinRelation relation in firsts.Where(relation => goal.Order.All(key => CanGive(relation, key))))
        {
            // A subquery that stays one has a cheap way to its first rows only if it knows how many are read.
            double needed = isAlone || goal.Order.Count == 0 || relation.Item is not DerivedItem ? double.PositiveInfinity
                : Math.Max(Start(relation, RowGoal.All).Access.Rows * goal.Rows / whole.Rows, 1);
            JoinOrder start = Start(relation, isAlone ? goal : new RowGoal(goal.Order, needed));
            AccessPath first = start.Access;
            if (goal.Order.Count > 0 && !first.IsOrdered)
                continue;

            // In "from t, to_tsquery($1) q where words @@ q order by id limit 10", reading t in order takes long if few rows match.
            if (!isAlone && goal.Order is [{ Nearest: null }, ..] && first.Node is not InvertedScanNode && relation.Item is TableItem table
                && whole.Node.AndAllBelow().Any(node => node is InvertedScanNode search && search.Names == table.Names))
            {
                continue;
            }

            _plan.Estimates.AffectPlan |= first.Cost > whole.Cost;

            // Matching rows are seldom spread evenly, so assume that twice the proportional share must be read.
            double wanted = double.IsFinite(needed) ? needed / first.Rows : goal.Rows / (isAlone ? first : whole).Rows;
            double share = first.IsOrdered || relation.Item is TableItem ? Math.Min(2 * wanted, 1) : 1;
            double cost = Math.Min(first.Cost, CostModel.ScanOfAllShards + (first.Cost * share));
            starts.Add(start with { Access = first with { Rows = Math.Max(first.Rows * share, 1), Cost = cost } });
        }

        return starts.Count == 0 ? null : Search(starts, streams: true);
    }

    // The vector that a search starts from may be a column of an outer query, or the result of a subquery that has run before.
    private bool CanGive(JoinRelation relation, SortKey key) => relation.Item!.IsOwn(key.Value)
        || (key.Nearest is not null && relation.Item is TableItem
            && !_graph.Relations.Exists(other => other != relation && other.Item is { } item && SlotFinder.Any(key.Value, item.Owns)));

    private AccessPath Search(List<JoinOrder> orders, bool streams)
    {
        int count = _graph.Relations.Count;
        for (int size = 1; size < count; size++)
        {
            if (count > ExhaustiveRelationsMax)
                orders = [.. orders.OrderBy(BeamRank).Take(Math.Max(BeamBudget / count, 1))];
            Dictionary<RelationSet, JoinOrder> best = [];
            foreach (JoinOrder longer in orders.SelectMany(order => Extend(order, streams)))
            {
                if (!best.TryGetValue(longer.Joined, out JoinOrder? known) || Rank(longer.Access) < Rank(known.Access) * Tolerance)
                    best[longer.Joined] = longer;
            }

            orders = [.. best.Values];
        }

        return orders[0].Access;
    }

    private IEnumerable<JoinOrder> Extend(JoinOrder order, bool streams)
    {
        List<JoinRelation> possible =
            _graph.Relations.FindAll(relation => !order.Joined.Contains(relation.Self) && order.Joined.Contains(relation.Required));
        int candidatesMax = _graph.Relations.Count > GreedyRelationsMax ? CandidatesMax : int.MaxValue;
        List<JoinRelation> connected = [.. possible.Where(relation => StepOf(relation, order.Joined).IsConnected).Take(candidatesMax)];
        foreach (JoinRelation relation in connected.Count > 0 ? connected : possible.Take(candidatesMax))
        {
            JoinStep step = StepOf(relation, order.Joined);
            yield return new JoinOrder(order.Joined | relation.Self, step.Extend(order, streams), step, order);
        }
    }

    private JoinOrder Start(JoinRelation relation, RowGoal goal)
    {
        JoinStep step = StepOf(relation, joined: default);
        return new JoinOrder(relation.Self, step.Start(goal), step, Before: null);
    }

    private JoinStep StepOf(JoinRelation relation, RelationSet joined)
    {
        Interrupts.Check();
        (JoinRelation, RelationSet) key = (relation, joined & relation.Neighbours);
        return _steps.TryGetValue(key, out JoinStep? step) ? step : _steps[key] = new JoinStep(_plan, _graph, relation, joined);
    }

    private double Rank(AccessPath access) => access.Cost + (access.Setup / (_graph.IsRepeated ? CostModel.CorrelatedRuns : 1));

    private double Rank(AccessPath access, RowGoal goal) =>
        Rank(access) + (goal.Order.Count == 0 || access.IsOrdered ? 0 : CostModel.Sort(access.Rows, goal.Rows));

    /// <summary>
    /// Ranks a partial order for the beam search: its cost so far, plus a charge for each row that the remaining steps must process.
    /// </summary>
    private double BeamRank(JoinOrder order) => Rank(order.Access) + (order.Access.Rows * _graph.Relations.Count);
}
