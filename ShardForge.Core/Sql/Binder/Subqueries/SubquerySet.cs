using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>The subqueries that have not been placed in a plan yet, by their result slots.</summary>
internal sealed class SubquerySet(IEnumerable<Subquery> queries)
{
    private readonly Dictionary<int, Subquery> _bySlot = queries.ToDictionary(static query => query.Slot);

    public Subquery? Find(int slot) => _bySlot.GetValueOrDefault(slot);

    /// <summary>Takes over the scope's pending subqueries.</summary>
    public void MoveFrom(Scope scope)
    {
        foreach (Subquery query in scope.Subqueries)
            _bySlot.Add(query.Slot, query);
        scope.Subqueries.Clear();
    }

    /// <summary>Returns the subqueries that the expressions need, in dependency order.</summary>
    public List<Subquery> NeededBy(IEnumerable<BoundExpression> expressions)
    {
        List<Subquery> needed = [];
        if (_bySlot.Count > 0)
            Visit(expressions, []);
        return needed;

        void Visit(IEnumerable<BoundExpression> values, HashSet<int> seen)
        {
            StackGuard.Check();
            foreach (int slot in SlotFinder.All(values))
            {
                if (Find(slot) is not { } query || !seen.Add(slot))
                    continue;
                Visit(query.Inputs, seen);
                needed.Add(query);
            }
        }
    }

    public List<Subquery> Take(IEnumerable<BoundExpression> expressions)
    {
        List<Subquery> needed = NeededBy(expressions);
        foreach (Subquery query in needed)
            _bySlot.Remove(query.Slot);
        return needed;
    }

    /// <summary>
    /// Takes the subqueries for the final operator, along with all remaining volatile calls. They run in the order in which they were
    /// written, because a call may change a setting that a subquery reads.
    /// </summary>
    public List<Subquery> TakeRest(IEnumerable<BoundExpression> expressions)
    {
        HashSet<int> needed = [.. NeededBy(expressions).Select(static query => query.Slot)];
        return Take([.. _bySlot.Values.Where(query => query.IsVolatileCall || needed.Contains(query.Slot))
            .Select(static query => new SlotValue(SqlTypes.Unknown, TypeModifier.None, query.Slot)), .. expressions]);
    }
}
