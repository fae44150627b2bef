using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The aggregate calls of one query. Identical calls are computed once.</summary>
internal sealed class AggregateList
{
    private readonly List<AggregateCall> _calls = [];

    private readonly List<Subquery> _inner = [];
    private readonly Dictionary<int, List<AggregateCall>> _byHash = [];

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
        int hash = HashOf(call.Reads.OfType<BoundExpression>());
        if (!_byHash.TryGetValue(hash, out List<AggregateCall>? alike))
            _byHash[hash] = alike = [];
        if (alike.Find(call.IsSame) is { } same)
            return same.Slot;
        alike.Add(call);
        _calls.Add(call);
        return call.Slot;
    }

    /// <summary>Hashes the columns and constants of expressions. Expressions that match each other have the same hash.</summary>
    private static int HashOf(IEnumerable<BoundExpression> values) => values.Aggregate(0, static (hash, value) => HashCode.Combine(
        hash, value switch
        {
            SlotValue { Subquery: null } column => column.Slot,
            ConstantValue { Value.IsNull: false, Type.Format: IntegerFormat } number => number.Value.Integer.GetHashCode(),
            ConstantValue { Value.Reference: string text, Type.IsString: true } => text.GetHashCode(StringComparison.Ordinal),
            RoutineValue => 0,
            _ => HashOf(value.Operands),
        }));
}
