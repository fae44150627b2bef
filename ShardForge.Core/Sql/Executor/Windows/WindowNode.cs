using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Computes one window function for all rows, partition by partition. One partition is in memory at a time.</summary>
/// <remarks>
/// If the input <paramref name="isSorted"/> already, the consumer may stop early. So whenever a partition has doubled, the rows whose
/// results no later row can change are returned.
/// </remarks>
internal sealed class WindowNode(PlanNode input, WindowCall call, bool isSorted) : PlanNode
{
    private readonly PlanNode _sorted =
        !isSorted && KeysOf(call) is [_, ..] keys && (input as WindowNode)?.IsInOrderOf(keys) != true
        ? new SortNode(input, keys) : input;

    public override IReadOnlyList<PlanNode> Inputs => [_sorted];

    public override IEnumerable<BoundExpression?> Reads =>
        [call.Filter, call.Frame.StartOffset, call.Frame.EndOffset, .. call.Arguments, .. KeysOf(call).Select(static key => key.Value)];

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [(_sorted, KeysOf(call))];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(call.Slot, SqlTypes.Unknown)];

    public override string Describe() => "WindowAgg";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        RowComparer comparer = new(call.PartitionBy.Select(static value => value.Type));
        List<SqlValue[]> partition = [], done = [];
        (bool streams, int returned, int tried) = (isSorted && WindowPartition.CanStream(call), 0, 0);
        SqlValue[] current = new SqlValue[call.PartitionBy.Count], key = new SqlValue[current.Length];
        await foreach (List<SqlValue[]> rows in _sorted.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                for (int i = 0; i < key.Length; i++)
                    key[i] = call.PartitionBy[i].Evaluate(row, run);
                if (partition.Count > 0 && !comparer.Equals(current, key))
                    Finish();
                (current, key) = (key, current);
                memory.Add(StatementMemory.SizeOf(row) + (call.Create is null ? 0 : Accumulator.Bytes));      // see FrameAggregate
                partition.Add(row);
            }

            if (streams && partition.Count > 2 * tried)
                ReturnFinal();

            foreach (List<SqlValue[]> batch in InBatches(done, run))
                yield return batch;
            done.Clear();
        }

        if (partition.Count > 0)
            Finish();
        foreach (List<SqlValue[]> batch in InBatches(done, run))
            yield return batch;

        // The consumer owns the rows that it gets, and later results still need these.
        void ReturnFinal()
        {
            WindowPartition known = new(call, partition, run);
            int end = known.CountFinal(returned);
            known.Compute(returned, end);
            done.AddRange(partition[returned..end].Select(Copy));
            (returned, tried) = (end, partition.Count);
        }

        void Finish()
        {
            new WindowPartition(call, partition, run).Compute(returned, partition.Count);
            done.AddRange(partition.Skip(returned));
            (returned, tried) = (0, 0);
            partition.Clear();
            memory.Clear();
        }
    }

    public static SortKey[] KeysOf(WindowCall call) => [.. call.PartitionBy.Select(SortKey.Ascending), .. call.OrderBy];

    private bool IsInOrderOf(SortKey[] keys) =>
        KeysOf(call) is var own && own.Length >= keys.Length && keys.Zip(own).All(static pair => pair.First.Matches(pair.Second));
}
