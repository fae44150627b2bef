using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>Inner queries that have no step yet, by the places of their values.</summary>
internal sealed class SubquerySet(IEnumerable<Subquery> queries)
{
    private readonly Dictionary<int, Subquery> _bySlot = queries.ToDictionary(static query => query.Slot);

    public Subquery? Find(int slot) => _bySlot.GetValueOrDefault(slot);

    /// <summary>Takes over those of the expressions that were bound last.</summary>
    public void MoveFrom(Scope scope)
    {
        foreach (Subquery query in scope.Subqueries)
            _bySlot.Add(query.Slot, query);
        scope.Subqueries.Clear();
    }

    /// <summary>Those that the expressions read, each after those that it reads itself.</summary>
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

    /// <summary>The same for the last step, with all calls that are left: they run in the order in which they were written.</summary>
    public List<Subquery> TakeRest(IEnumerable<BoundExpression> expressions) => Take([.. _bySlot.Values.Where(static query => query.IsCall)
        .Select(static query => new SlotValue(SqlTypes.Unknown, TypeModifier.None, query.Slot)), .. expressions]);
}
