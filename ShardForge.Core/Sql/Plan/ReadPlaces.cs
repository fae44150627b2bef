using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan;

/// <summary>Finds the places of the row on which the result of a planned query depends.</summary>
/// <remarks>Views and inner queries name more columns than their readers want, and <c>exists (select * …)</c> wants none. These are
/// neither decoded nor hashed, and an index that has the others is enough.</remarks>
internal static class ReadPlaces
{
    /// <returns>Null: all that were named, as far as is known.</returns>
    public static HashSet<int>? Of(QueryPlan query) =>
        query.Node.Inputs.Count > 0 && query.Node.AndAllBelow().Any(static node => node is DerivedNode or SubqueryNode)
            ? Find(query.Node, query.Columns.Select(static column => column.Value)) : null;

    /// <summary>For a reader who computes <paramref name="shown"/>. Null: a step does not tell what it reads.</summary>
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
