using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Execution.Windows;

/// <summary>Computes one window function for all rows, partition by partition. One partition is in memory at a time.</summary>
internal sealed class WindowNode(PlanNode input, WindowCall call) : PlanNode
{
    private readonly PlanNode _sorted = call.PartitionBy.Count + call.OrderBy.Count == 0
        ? input : new SortNode(input, [.. call.PartitionBy.Select(SortKey.Ascending), .. call.OrderBy]);

    public override IReadOnlyList<PlanNode> Inputs => [_sorted];

    public override IEnumerable<BoundExpression?> Reads => [call.Filter, call.Frame.StartOffset, call.Frame.EndOffset, .. call.Arguments];

    public override string Describe() => "WindowAgg";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        RowComparer comparer = new(call.PartitionBy.Select(static value => value.Type));
        List<SqlValue[]> partition = [];
        SqlValue[]? current = null;
        await foreach (List<SqlValue[]> rows in _sorted.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (List<SqlValue[]> done in InBatches(rows.SelectMany(Add), run))
                yield return done;
        }

        foreach (List<SqlValue[]> done in InBatches(Finish(), run))
            yield return done;

        // Gives the rows of the partition that ends before this row.
        IEnumerable<SqlValue[]> Add(SqlValue[] row)
        {
            SqlValue[] key = RowComparer.KeyOf(call.PartitionBy, row, run);
            IEnumerable<SqlValue[]> done = current is null || comparer.Equals(current, key) ? [] : Finish();
            current = key;
            memory.Add(StatementMemory.SizeOf(row) + (call.Create is null ? 0 : Accumulator.Bytes));      // see FrameAggregate
            partition.Add(row);
            return done;
        }

        IEnumerable<SqlValue[]> Finish()
        {
            (List<SqlValue[]> done, partition) = (partition, []);
            if (done.Count > 0)
                new WindowPartition(call, done, run).Compute();
            memory.Clear();
            return done;
        }
    }
}
