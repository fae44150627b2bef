using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Statistics;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Chooses how a table is read: which index, and which part of it.</summary>
internal sealed class AccessPlanner(PlanContext plan, TableItem item)
{
    // An index that is wrongly preferred costs a small factor, a full scan any factor. So the index gets the benefit of the doubt: unless
    // statistics show otherwise, it is assumed to leave out most rows, and no table is assumed to stay tiny.
    private const double DoubtfulFractionMax = 0.2;
    private const double ScannedRowsMin = 200;

    private readonly Selectivity _selectivity = new(plan, [item]);
    private readonly double _rows = item.CountRows(plan);

    /// <summary>If any index gives the order, the result is ordered, whatever that costs: the caller compares it with a sort.</summary>
    public Access Choose(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        Access best = ChooseIndex(conditions, order);
        foreach (BoundExpression choice in conditions.Where(condition => order.Count == 0 && condition is LogicValue { IsAnd: false }))
            best = TryUnion(choice, conditions, best) ?? best;
        return best;
    }

    private Access ChooseIndex(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        BoundExpression[] known = [.. conditions, .. conditions.SelectMany(new ImpliedBounds(plan, item).Of)];
        IndexPath[] paths = [.. item.Table.Indexes.Select(index => new IndexMatch(item, index))
            .Where(match => match.HoldsAllRowsOf(conditions)).Select(match => new IndexPath(item, match, known, order))
            .Where(static path => path.IsUseful)];
        IndexPath best = paths.MinBy(path => (!path.IsOrdered, CostOf(path), -path.Used.Count))!;
        plan.Estimates.Matter |= paths.Length > 1 && !best.IsOneRow;

        // What the key says need not be looked at again.
        TableScanNode scan = new(item.Table, item.Names, best.Range, [.. conditions.Except(best.Covered)])
        {
            IsReverse = best.IsReverse,
            KeySlot = item.KeySlot,
            ValueSlot = item.ValueSlot,
        };
        return new Access(scan, best.IsOneRow ? 1 : Math.Max(_rows * _selectivity.Of(conditions), 1), CostOf(best))
        {
            IsOrdered = best.IsOrdered,
            UsesRange = best.Used.Exists(condition => !item.IsOwn(condition) && condition is not FunctionValue { Function.Name: "=" }),
        };
    }

    private double CostOf(IndexPath path)
    {
        TableIndex index = path.Range.Index;
        double rows = Math.Max(_rows, ScannedRowsMin);
        if (path.Range.IsExact && index.IsUnique)
            return Math.Min(path.PrefixCount * CostModel.KeyRead * (index.IsPrimary ? 1 : 2), rows);
        double fraction = _selectivity.Of(path.Used);
        bool isCertain = _rows >= TableSampler.QuickRowsMax && plan.Estimates.Of(item.Table).AnalyzedAt > 0 && index.Condition is null
            && path.Used.TrueForAll(static condition => condition.Operands is [_, ConstantValue]);
        if (!isCertain && (path.Used.Count > 0 || index.Condition is not null))
            fraction = Math.Min(fraction, DoubtfulFractionMax);
        return (path.PrefixCount * (path.IsInOneShard ? CostModel.ScanOfOneShard : CostModel.ScanOfAllShards))
            + (rows * fraction * (index.IsPrimary ? 1 : 1 + CostModel.KeyRead));
    }

    /// <summary>One scan for each operand of an OR. Each leaves out the rows of those before it.</summary>
    private Access? TryUnion(BoundExpression choice, IReadOnlyList<BoundExpression> conditions, Access single)
    {
        if (conditions.Any(VolatilityCheck.IsVolatile) || single.Node is TableScanNode { IsKeyLookup: true })
            return null;
        plan.Estimates.Matter = true;
        BoundExpression[] operands = [.. choice.Operands];
        List<PlanNode> scans = [];
        double cost = 0;
        foreach ((int i, BoundExpression operand) in operands.Index())
        {
            Access part = ChooseIndex([.. Conjunction.Split(operand), .. conditions.Where(other => other != choice)], []);
            cost += part.Cost + CostModel.Rerun;
            if (cost >= single.Cost)
                return null;
            LogicValue earlier = new(isAnd: false, new ArraySegment<BoundExpression>(operands, 0, i));
            scans.Add(i == 0 ? part.Node : new FilterNode(part.Node, [new BooleanTestValue(earlier, expected: true, isNegated: true)]));
        }

        return new Access(new AppendNode(scans), single.Rows, cost) { UsesRange = !item.IsOwn(choice) };
    }
}
