using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;

namespace ShardForge.Sql.Executor;

/// <summary>Column pruning: finds the slots that the result of a planned query depends on.</summary>
/// <remarks>
/// Views and subqueries often select more columns than their consumers read, and <c>exists (select * …)</c> reads none. Unread columns are
/// neither decoded nor stored in hash tables, and an index that covers the other columns is enough.
/// </remarks>
internal static class ColumnPruning
{
    /// <summary>Returns the slots that the query reads, or null if every referenced column must be assumed to be read.</summary>
    public static HashSet<int>? Of(IRunnableQuery query, bool hasSemiJoins) => hasSemiJoins
        || (query.Node.Inputs.Count > 0 && query.Node.AndAllBelow().Any(static node => node is SubqueryScanNode or SubqueryNode))
            ? Find(query.Node, query.Columns.Select(static column => column.Value)) : null;

    /// <summary>
    /// Returns the slots needed to compute <paramref name="shown"/>, or null if some operator does not report what it reads.
    /// </summary>
    public static HashSet<int>? Find(PlanNode root, IEnumerable<BoundExpression> shown)
    {
        List<PlanNode> nodes = [.. root.AndAllBelow()];
        if (nodes.Exists(static node => node.Reads is null))
            return null;
        ILookup<int, BoundExpression> assigned =
            nodes.SelectMany(static node => node.Assignments).ToLookup(static each => each.Slot, static each => each.Value);
        Stack<int> open = new(SlotFinder.All(nodes.SelectMany(static node => node.Reads!).OfType<BoundExpression>().Concat(shown)));
        HashSet<int> read = [];
        while (open.TryPop(out int slot))
        {
            foreach (int source in read.Add(slot) ? SlotFinder.All(assigned[slot]) : [])
                open.Push(source);
        }

        return read;
    }
}
