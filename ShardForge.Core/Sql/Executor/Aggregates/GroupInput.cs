using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>
/// Reads the input of an aggregation: partially aggregated rows if possible, and otherwise plain rows, in order only if an aggregate needs
/// that.
/// </summary>
internal sealed class GroupInput(PlanNode input, IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls)
{
    public PartialAggregateStage? Parts { get; } = PartialAggregateStage.TryCreate(keys, calls);

    /// <summary>The number of values that a partial group appends to the row.</summary>
    public int AddedWidth => Parts is null ? 0 : 2 * calls.Count;

    public IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementRun run, SqlValue[] seed) =>
        Parts is not null ? input.ReadThroughAsync(Parts.Fresh(), run, seed)
        : calls.All(static call => call.IsOrderFree) ? input.ReadInAnyOrderAsync(run, seed) : input.ReadAsync(run, seed);
}
