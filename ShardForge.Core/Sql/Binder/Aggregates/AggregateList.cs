using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The aggregate calls of one query. Identical calls are computed once.</summary>
internal sealed class AggregateList
{
    private readonly List<AggregateCall> _calls = [];

    private readonly List<Subquery> _inner = [];

    public IReadOnlyList<AggregateCall> Calls => _calls;

    /// <summary>The subqueries in the aggregates' arguments, which run once for each input row.</summary>
    public IReadOnlyList<Subquery> Subqueries => _inner;

    /// <summary>The direct arguments of ordered-set aggregates (those before WITHIN GROUP), which have one value for each group.</summary>
    public List<BoundExpression> DirectArguments { get; } = [];

    /// <summary>Adds the subqueries in an aggregate's arguments, which must run before the rows are grouped.</summary>
    public void AddSubqueries(IEnumerable<Subquery> queries) => _inner.AddRange(queries);

    /// <summary>Adds a call unless an identical call exists, and returns the slot of its result.</summary>
    public int Add(AggregateCall call)
    {
        if (_calls.Find(call.IsSame) is { } same)
            return same.Slot;
        _calls.Add(call);
        return call.Slot;
    }
}
