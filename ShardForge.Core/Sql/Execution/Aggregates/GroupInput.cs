using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>What groups are made of: rows, or partial groups of them, in as much of their order as the aggregates need.</summary>
internal sealed class GroupInput(PlanNode input, IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls)
{
    private readonly GroupStage? _parts = GroupStage.TryCreate(keys, calls);

    /// <summary>How many values a partial group has behind those of a row.</summary>
    public int AddedWidth => _parts is null ? 0 : 2 * calls.Count;

    public IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementRun run, SqlValue[] seed) =>
        _parts is not null ? input.ReadThroughAsync(_parts.Fresh(), run, seed)
        : calls.All(static call => call.IsOrderFree) ? input.ReadInAnyOrderAsync(run, seed) : input.ReadAsync(run, seed);
}
