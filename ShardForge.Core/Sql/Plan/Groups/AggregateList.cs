using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Aggregates;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Groups;

/// <summary>The aggregates of one query, each once however often it is written.</summary>
internal sealed class AggregateList
{
    private readonly List<AggregateCall> _calls = [];

    private readonly List<Subquery> _inner = [];

    public IReadOnlyList<AggregateCall> Calls => _calls;

    /// <summary>What stands before WITHIN GROUP: one value for a whole group.</summary>
    public List<BoundExpression> DirectArguments { get; } = [];

    /// <summary>Inner queries in arguments: their values are needed before rows are grouped.</summary>
    public void AddInner(IEnumerable<Subquery> queries) => _inner.AddRange(queries);

    public PlanNode ApplyInner(PlanNode node) => _inner.Count == 0 ? node : new SubqueryNode(node, _inner);

    /// <returns>The place of its result.</returns>
    public int Add(AggregateCall call)
    {
        if (_calls.Find(call.IsSame) is { } same)
            return same.Slot;
        _calls.Add(call);
        return call.Slot;
    }
}
