using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Plans an item that is read once for each outer row, with conditions that read that row.</summary>
internal sealed class Lookup
{
    private readonly Access _direct;
    private readonly Access? _hashed;

    public Lookup(PlanContext plan, JoinItem item, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        _direct = item.Plan(plan, conditions, goal);
        if (item.IsCorrelated || item.HasSideEffects)
            return;
        BoundExpression[] own = [.. conditions.Where(condition => item.IsOwn(condition) && !VolatilityCheck.IsVolatile(condition))];
        JoinKeys keys = new(item, conditions.Except(own));

        // Rows with one key keep their order in the table, and so do those of a query with an ORDER BY of its own.
        Access all = item.Plan(plan, own, RowGoal.All);
        if (_direct.IsOrdered)
            all = all.Then(new SortNode(all.Node, goal.Order), CostModel.Sort(all.Rows, all.Rows));
        IsAsDearAsAll = keys.Own.Length > 0 && _direct.CostOf(1) >= all.CostOf(1) && !_direct.IsOrdered;
        double build = all.CostOf(1) + (all.Rows * CostModel.HashInsert);
        double candidates = all.Rows / new Selectivity(plan, [item]).CountGroups(keys.Own, all.Rows);
        double probe = CostModel.HashProbe + (candidates * CostModel.Condition);

        // A range of an index finds few rows whatever the estimates say, where the table could only go through all rows of a key.
        if (probe >= _direct.Cost || (keys.Rest.Count > 0 && _direct.UsesRange))
            return;
        plan.Estimates.Matter = true;
        PlanNode node = new AdaptiveLookupNode(_direct.Node, (long)Math.Max(build / _direct.Cost, 1), build,
            new JoinSide(all.Node, keys.Own, item.Tables), keys.Outer, keys.Rest);
        _hashed = new Access(node, _direct.Rows, probe) { Setup = 2 * build, IsOrdered = _direct.IsOrdered };
    }

    /// <summary>No index helps: each run would read all that a hash join reads once.</summary>
    public bool IsAsDearAsAll { get; }

    /// <summary>Rows by their primary keys, which a nested loop reads many at a time; null: it is another kind of access.</summary>
    public Access? Batched => _direct.Node is TableScanNode { IsKeyLookup: true } ? _direct : null;

    /// <summary>The node adapts to how often it really runs; only its costs depend on how often that is expected.</summary>
    /// <remarks><paramref name="factor"/>: by which the direct way counts for more than it says.</remarks>
    public Access For(double runs, double factor = 1)
    {
        Access direct = _direct with { Cost = _direct.Cost * factor };
        return _hashed is null ? direct
            : _hashed.CostOf(runs) < direct.CostOf(runs) ? _hashed : _hashed with { Cost = direct.Cost, Setup = direct.Setup };
    }
}
