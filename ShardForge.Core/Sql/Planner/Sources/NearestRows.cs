using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>Plans the join of a query that orders by a distance and has a limit, with a vector index (approximate search).</summary>
/// <remarks><code>
/// vector index scan ─► joins and filters ─► first limit + offset rows ─► the query's own windows, sort and limit
/// </code>
/// The scan returns every row, but only nearly in order. So the limit is always filled, and the sort makes the order true.
/// </remarks>
internal sealed class NearestRows(PlanContext plan, SelectOutput output, RowLimit limit, IReadOnlyList<JoinItem> items)
{
    /// <summary>Returns the first rows in no order, or null if no index serves the query.</summary>
    /// <remarks>The subqueries that give the vector to search for run first, and are taken out of <paramref name="pending"/>.</remarks>
    public AccessPath? TryPlan(Func<RowGoal, AccessPath> planJoin, SubquerySet pending)
    {
        if (FindOrder() is not [{ IsDescending: false, IsNullsFirst: false } first, ..] || first.Value.Type != SqlTypes.Float8
            || plan.Catalog.Extensions.Find(VectorExtension.Name) is null
            || plan.Evaluation.Server is not { } server || VectorSettings.AreExact(server.Session.Settings)
            || !(limit with { WithTies = false }).IsFixed || double.IsInfinity(limit.Rows)
            || output.IsGrouped || !output.Functions.IsEmpty || !output.Windows.Calls.TrueForAll(call => IsRankBy(call, first)))
        {
            return null;
        }

        List<Subquery> steps = pending.NeededBy([first.Value]);
        if (steps.Exists(step => step.HasSideEffects || SlotFinder.All(step.Inputs).Any(IsOwned)) || !plan.TryReplan())
            return null;
        SortKey distance = first with
        {
            Value = SlotFinder.Replace(first.Value, slot => FindConstant(items, slot)) ?? first.Value,
            Nearest = new NearestLimit(limit.Limit!, limit.Offset, limit.Rows),
        };
        AccessPath near = planJoin(new RowGoal([distance], limit.Rows));
        if (!near.IsOrdered || !near.Node.AndAllBelow().Any(static node => node is VectorScanNode))
            return null;
        if (steps.Count > 0)
            near = near.After(new SubqueryNode(new SingleRowNode(), pending.Take([first.Value])));

        // Further sort keys choose among the rows at the last distance, so all of those are needed.
        bool needsTies = limit.WithTies || output.Order.Count > 1 || output.Windows.Calls.Exists(static call => call.OrderBy.Count > 1);
        LimitNode firstRows = new(near.Node, limit.Limit, limit.Offset, needsTies ? [distance] : []) { GivesSkipped = true };
        return near.Then(firstRows, rows: Math.Min(near.Rows, limit.Rows)) with { IsOrdered = false };
    }

    private bool IsOwned(int slot) => items.Any(item => item.Owns(slot));

    /// <summary>Returns the order that chooses the rows. A hybrid search orders by the rank of the distance, or only computes it.</summary>
    private IReadOnlyList<SortKey> FindOrder() => output.Order switch
    {
        [] => output.Windows.Calls.FirstOrDefault()?.OrderBy,
        [{ IsDescending: false, Value: SlotValue rank }, ..] => output.Windows.Calls.Find(call => call.Slot == rank.Slot)?.OrderBy,
        _ => null,
    } ?? output.Order;

    /// <summary>Returns the value of a column that is the same in all rows, as in <c>from t, (select $1::vector as v) q</c>.</summary>
    private static BoundExpression? FindConstant(IEnumerable<JoinItem> parts, int slot) =>
        parts.FirstOrDefault(part => part.Owns(slot)) switch
        {
            JoinedItem joined => FindConstant(joined.Parts, slot),
            OuterJoinItem outer => FindConstant([outer.Left], slot),
            DerivedItem derived when derived.ValueOf(slot) is { } value && !SlotFinder.Leaves(value).Any()
                && !VolatilityCheck.IsVolatile(value) => value,
            _ => null,
        };

    /// <summary>Returns whether a window function depends only on the rows before the current one in this order.</summary>
    private static bool IsRankBy(WindowCall call, SortKey key) =>
        call is { Function: { Schema: null, Name: "rank" or "dense_rank" or "row_number" }, PartitionBy: [], OrderBy: [var first, ..] }
        && first.Matches(key);
}
