using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Aggregates;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Hash aggregation for GROUP BY and aggregates. A group's output row is a copy of its first input row with the aggregate results filled
/// in, so the grouping columns keep their slots.
/// </summary>
/// <remarks>If <paramref name="keys"/> is null, all rows form one group, which exists even when the input is empty.</remarks>
internal sealed class AggregateNode(PlanNode input, IReadOnlyList<BoundExpression>? keys, IReadOnlyList<AggregateCall> calls) : PlanNode
{
    private readonly BoundExpression[] _keys = [.. keys ?? []];

    public override IReadOnlyList<PlanNode> Inputs => [input];

    /// <summary>The slots of the input that are read above this operator, or null if any may be.</summary>
    public int[]? Carried { get; init; }

    private PartialAggregateStage? Packed => field ??= _keys.Length > 0 && Carried is not null && Source.Parts is { } parts
        ? parts with { Layout = new GroupLayout(_keys, calls, Carried) } : null;

    private AggregateCall[] Calls => field ??= [.. calls];

    private GroupInput Source => field ??= new(input, _keys, calls);

    public override IEnumerable<BoundExpression?> Reads => [.. _keys, .. calls.SelectMany(static call => call.Needs)];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => calls.Select(static call => (call.Slot, SqlTypes.Unknown));

    public override IReadOnlyList<AggregateCall> Aggregates => calls;

    public override string Describe() => keys is null ? "Aggregate" : "HashAggregate";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        RunThroughAsync(CollectStage.Instance, run, seed);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        Packed is { } packed ? RunPackedAsync(packed, stage, run, seed) : stage.ApplyAsync(RunWithAccumulatorsAsync(run, seed), run);

    private async IAsyncEnumerable<List<SqlValue[]>> RunPackedAsync(
        PartialAggregateStage packed, RowStage stage, StatementRun run, SqlValue[] seed)
    {
        using PackedAggregation groups = new(packed.Layout!, run, seed);
        await foreach (List<SqlValue[]> rows in input.ReadThroughAsync(packed, run, seed).ConfigureAwait(false))
            rows.ForEach(groups.Add);
        RowSink sink = stage.Begin(run);
        foreach (SqlValue[] row in groups.Read())
        {
            await run.YieldIfDue(1);
            sink.Add(row);
            if (!sink.IsFull)
                continue;
            yield return sink.Finish();
            sink = stage.Begin(run);
        }

        if (sink.Finish() is { Count: > 0 } last)
            yield return last;
    }

    private async IAsyncEnumerable<List<SqlValue[]>> RunWithAccumulatorsAsync(StatementRun run, SqlValue[] seed)
    {
        GroupTable groups = new(_keys);
        using GroupMemory memory = new(Calls, run);
        RowPacker? packer = keys is null ? null : RowPacker.For(seed);
        SpilledGroups? spilled = null;
        try
        {
            if (keys is null)
                groups.Add(new GroupState(Copy(seed), Calls, memory));
            await foreach (List<SqlValue[]> rows in Source.ReadAsync(run, seed).ConfigureAwait(false))
            {
                foreach (SqlValue[] row in rows)
                {
                    if (groups.Find(row, run) is { } group)
                    {
                        group.AddOrMerge(row, seed.Length, run);
                    }
                    else if (memory.IsFull)
                    {
                        spilled ??= new SpilledGroups(run, Array.ConvertAll(_keys, static key => key.Type));
                        spilled.Add(groups.Key, WithWidth(row, seed.Length + Source.AddedWidth));
                    }
                    else
                    {
                        SqlValue[] first = packer?.Pack(row) ?? WithWidth(row, seed.Length);
                        memory.Count(first);
                        groups.Add(new GroupState(first, Calls, memory)).AddOrMerge(row, seed.Length, run);
                    }
                }
            }

            IEnumerable<SqlValue[]> all = groups.InOrder.Select(group => group.Finish(run.Context, packer));
            if (spilled is not null)
                all = all.Concat(ReadSpilled(spilled, memory, run, seed.Length));
            foreach (List<SqlValue[]> rows in InBatches(all, run))
                yield return rows;
        }
        finally
        {
            spilled?.Dispose();
        }
    }

    // Aggregates the groups that did not fit in memory. Their spilled rows are read back one group at a time.
    private IEnumerable<SqlValue[]> ReadSpilled(SpilledGroups spilled, GroupMemory memory, StatementRun run, int width)
    {
        GroupState? group = null;
        foreach ((SqlValue[] row, bool isFirst) in spilled.Read())
        {
            if (isFirst && group is not null)
                yield return group.Finish(run.Context);
            if (isFirst)
                group = new GroupState(WithWidth(row, width), Calls, memory);
            group!.AddOrMerge(row, width, run);
        }

        yield return group!.Finish(run.Context);
    }

    private static SqlValue[] WithWidth(SqlValue[] row, int width)
    {
        Array.Resize(ref row, width);
        return row;
    }
}
