using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Finds the conditions that must be checked again when a row changes while the statement waits to lock it (EvalPlanQual in PostgreSQL).
/// </summary>
internal sealed class RecheckPlanner(PlanContext plan, IReadOnlyList<TableItem> locked)
{
    private readonly List<RecheckStep> _steps = [];
    private readonly List<JoinItem> _changing = [.. locked];

    public static LockedTable Describe(TableItem item) => new(item.Table, item.Names, item.KeySlot, item.ValueSlot)
    {
        Leaves = item.Partitions?.Leaves.ToDictionary(static leaf => (long)Oids.Of(leaf.Id), leaf =>
            Describe(item.Partitions.ItemOf(leaf))),
        OidSlot = item.Partitions?.TableOid.Slot ?? -1,
    };

    /// <param name="items">The joined items.</param>
    /// <param name="conditions">The conditions that every joined row must satisfy.</param>
    /// <param name="later">See <see cref="RowRecheck"/>.</param>
    public RowRecheck Plan(IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<Subquery> later)
    {
        foreach (List<BoundExpression> barrier in locked.SelectMany(static item => item.Barriers))
            Add(barrier, nullable: null);
        foreach (JoinItem item in items)
            Visit(item);
        Add(conditions, nullable: null);

        // Rechecked subqueries run after the statement has written other rows, and must not see those writes.
        plan.ReadsWhileWriting |= later.Count > 0 || _steps.Exists(static step => step.Checks.Any(static check => check.Queries.Count > 0));
        return new RowRecheck(_steps, later);
    }

    // A locked table is never on the nullable side of a join.
    private void Visit(JoinItem item)
    {
        // A row stays with its match in a semi-join, and stays without one in an anti-join.
        if (item is SemiJoinItem semi)
        {
            Add(semi.IsAnti ? [] : semi.On, nullable: null);
            return;
        }

        if (item is OuterJoinItem outer)
        {
            Visit(outer.Left);
            Add(outer.On, outer.Right);
            return;
        }

        foreach (JoinItem part in item is FullJoinItem ? [] : item.Parts)
            Visit(part);
        if (item is JoinedItem joined)
            Add(joined.On, nullable: null);
    }

    private void Add(IReadOnlyList<BoundExpression> conditions, JoinItem? nullable)
    {
        SubquerySet queries = plan.Subqueries.ConditionSubqueries;
        BoundExpression[] affected = [.. conditions.Where(condition =>
            SlotFinder.All([condition, .. queries.NeededBy([condition]).SelectMany(static query => query.Inputs)])
                .Any(slot => _changing.Exists(item => item.Owns(slot))))];
        if (affected.Length == 0)
            return;

        // As in the first check, a row that fails a plain condition or an earlier call reaches no further call.
        HashSet<int> computed = [];
        (BoundExpression, List<Subquery>)[] checks = [.. affected.OrderBy(condition => queries.NeededBy([condition]).Count > 0)
            .Select(condition => (condition, queries.NeededBy([condition]).FindAll(query => computed.Add(query.Slot))))];
        _steps.Add(new RecheckStep(checks, nullable?.Tables));
        if (nullable is not null)
            _changing.Add(nullable);
    }
}
