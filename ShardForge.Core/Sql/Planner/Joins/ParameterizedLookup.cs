using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Sources;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// Plans the inner side of a nested loop: an item that is read once for each outer row, with conditions that reference that row (a
/// parameterized path).
/// </summary>
internal sealed class ParameterizedLookup
{
    private readonly AccessPath _direct;
    private readonly AccessPath? _hashed;

    /// <summary>Plans the lookup. If <paramref name="stopsAtFirst"/> is true, its consumer reads at most one row, in any order.</summary>
    public ParameterizedLookup(
        PlanContext plan, JoinItem item, IReadOnlyList<BoundExpression> conditions, RowGoal goal, bool stopsAtFirst = false)
    {
        _direct = item.Plan(plan, conditions, goal);
        if (stopsAtFirst)
            _direct = _direct.Then(RowLimit.Any.PushDown(_direct.Node));
        if (item.IsCorrelated || item.HasSideEffects || goal.Order.Any(static key => key.Nearest is not null))
            return;
        BoundExpression[] own = [.. conditions.Where(condition => item.IsOwn(condition) && !VolatilityCheck.IsVolatile(condition))];
        JoinKeys keys = new(item, conditions.Except(own));

        // The hash table preserves the order of rows with equal keys, whether it comes from this sort or from the subquery's own ORDER BY.
        AccessPath all = item.Plan(plan, own, RowGoal.All);
        if (_direct.IsOrdered)
            all = all.Then(new SortNode(all.Node, goal.Order), CostModel.Sort(all.Rows, all.Rows));
        IsFullScan = keys.Own.Length > 0 && _direct.CostOf(1) >= all.CostOf(1) && !_direct.IsOrdered;
        if (stopsAtFirst && !IsFullScan)
            _direct = _direct with { Cost = Math.Min(_direct.Cost, CostModel.ScanOfAllShards + (2 * _direct.Cost / _direct.Rows)) };
        double build = all.CostOf(1) + (all.Rows * CostModel.HashInsert);
        double candidates = all.Rows / new Selectivity(plan, [item]).CountGroups(keys.Own, all.Rows);
        double probe = CostModel.HashProbe + (candidates * CostModel.Condition);

        // Keep an index range scan whatever the estimates say. The range finds few rows, but a hash table must check every row with the
        // same key.
        if (probe >= _direct.Cost || (keys.Rest.Count > 0 && _direct.UsesRange))
            return;
        plan.Estimates.AffectPlan = true;
        PlanNode node = new AdaptiveLookupNode(_direct.Node, (long)Math.Max(build / _direct.Cost, 1), build,
            new JoinSide(all.Node, keys.Own, item.Tables), keys.Outer, keys.Rest)
            .WithDirect(_direct.Node, ignoresOrder: stopsAtFirst);
        _hashed = new AccessPath(node, _direct.Rows, probe) { Setup = 2 * build, IsOrdered = _direct.IsOrdered };
    }

    /// <summary>Whether no index helps, so that each execution would read everything that a hash join reads once.</summary>
    public bool IsFullScan { get; }

    /// <summary>The primary-key lookup, which a nested loop can batch, or null if the access path is of another kind.</summary>
    public AccessPath? Batched => _direct.Node is TableScanNode { IsKeyLookup: true } ? _direct : null;

    /// <summary>
    /// Returns the path with its cost for <paramref name="runs"/> executions. Only the cost depends on that estimate: the operator adapts
    /// at run time.
    /// </summary>
    /// <remarks><paramref name="factor"/> multiplies the cost of the direct, unhashed lookup.</remarks>
    public AccessPath For(double runs, double factor = 1)
    {
        AccessPath direct = _direct with { Cost = _direct.Cost * factor };
        return _hashed is null ? direct
            : _hashed.CostOf(runs) < direct.CostOf(runs) ? _hashed : _hashed with { Cost = direct.Cost, Setup = direct.Setup };
    }
}
