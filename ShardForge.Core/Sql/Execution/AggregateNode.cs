using ShardForge.Sql.Execution.Aggregates;
using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>GROUP BY and aggregates. A group's row is a copy of its first one, with the results of the aggregates; so everything that is
/// equal in the group is where it was.</summary>
/// <remarks><paramref name="keys"/>: null: all rows are one group, which is there without rows too.</remarks>
internal sealed class AggregateNode(PlanNode input, IReadOnlyList<BoundExpression>? keys, IReadOnlyList<AggregateCall> calls) : PlanNode
{
    private const int StateBytes = 128;

    private readonly PlanNode _input = calls.All(static call => call.IsOrderFree) ? input.InAnyOrder() : input;
    private readonly BoundExpression[] _keys = [.. keys ?? []];
    private bool? _isInParts;

    public override IReadOnlyList<PlanNode> Inputs => [_input];

    public override string Describe() => keys is null ? "Aggregate" : "HashAggregate";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        GroupTable groups = new(_keys);
        using StatementMemory.Share memory = run.Memory.Open();
        KeyedRows? spilled = null;
        try
        {
            if (keys is null)
                groups.Add(new GroupState(Copy(seed), calls));
            bool isInParts = _isInParts ??= PureExpressions.AreAll(_keys) && calls.All(static call => call.PartialType is not null);
            IAsyncEnumerable<List<SqlValue[]>> source = isInParts && _input.RunsStages
                ? _input.ReadThroughAsync(new GroupStage(_keys, [.. calls]), run, seed) : _input.ReadAsync(run, seed);
            await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
            {
                foreach (SqlValue[] row in rows)
                {
                    if (groups.Find(row, run) is { } group)
                    {
                        group.AddOrMerge(row, run);
                    }
                    else if (memory.IsFull)
                    {
                        spilled ??= new KeyedRows(run, Array.ConvertAll(_keys, static key => key.Type));
                        spilled.Add(groups.Key, WithWidth(row, seed.Length + (isInParts ? 2 * calls.Count : 0)));
                    }
                    else
                    {
                        memory.Add(StatementMemory.SizeOf(row) + (StateBytes * (1 + calls.Count)));
                        groups.Add(new GroupState(WithWidth(row, seed.Length), calls)).AddOrMerge(row, run);
                    }
                }
            }

            IEnumerable<GroupState> all = spilled is null ? groups.InOrder : groups.InOrder.Concat(ReadSpilled(spilled, run, seed.Length));
            foreach (List<SqlValue[]> rows in InBatches(all.Select(group => group.Finish(run)), run))
                yield return rows;
        }
        finally
        {
            spilled?.Dispose();
        }
    }

    // Groups for which there was no room: their rows come one group after the other.
    private IEnumerable<GroupState> ReadSpilled(KeyedRows spilled, StatementRun run, int width)
    {
        GroupState? group = null;
        foreach ((SqlValue[] row, bool isFirst) in spilled.Read())
        {
            if (isFirst && group is not null)
                yield return group;
            if (isFirst)
                group = new GroupState(WithWidth(row, width), calls);
            group!.AddOrMerge(row, run);
        }

        yield return group!;
    }

    private static SqlValue[] WithWidth(SqlValue[] row, int width)
    {
        Array.Resize(ref row, width);
        return row;
    }
}
