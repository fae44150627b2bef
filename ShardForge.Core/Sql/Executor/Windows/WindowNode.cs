using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Computes one window function for all rows, partition by partition.</summary>
/// <remarks>
/// A row is returned as soon as no later row can change its result, and is kept only while a later result needs it. So a running sum holds
/// about a batch, while <c>count(*) over ()</c> holds its partition, and spills that beyond <c>work_mem</c>.
/// </remarks>
internal sealed class WindowNode(PlanNode input, WindowCall call, bool isSorted) : PlanNode
{
    private readonly PlanNode _sorted =
        !isSorted && KeysOf(call) is [_, ..] keys && (input as WindowNode)?.IsInOrderOf(keys) != true
        ? new SortNode(input, keys) : input;

    private bool? _isStable;

    public override IReadOnlyList<PlanNode> Inputs => [_sorted];

    public override IEnumerable<BoundExpression?> Reads =>
        [call.Filter, call.Frame.StartOffset, call.Frame.EndOffset, .. call.Arguments, .. KeysOf(call).Select(static key => key.Value)];

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [(_sorted, KeysOf(call))];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(call.Slot, SqlTypes.Unknown)];

    private bool IsStable => _isStable ??= WindowPartition.IsStable(call);

    public override string Describe() => "WindowAgg";

    // Without keys all rows are peers, so only a ROWS frame or the function itself could show their order.
    private bool IsOrderFree => call is { PartitionBy: [], OrderBy: [], Frame.Unit: not FrameUnit.Rows } && IsStable
        && AggregateCall.IsCommutative(call.Function, call.Arguments);

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        ComputeAsync(run, seed, isInAnyOrder: false);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        stage.ApplyAsync(ComputeAsync(run, seed, IsOrderFree), run);

    private async IAsyncEnumerable<List<SqlValue[]>> ComputeAsync(StatementRun run, SqlValue[] seed, bool isInAnyOrder)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        using WindowRows stored = new(run);
        RowComparer comparer = new(call.PartitionBy.Select(static value => value.Type));
        SqlValue[] current = new SqlValue[call.PartitionBy.Count], key = new SqlValue[current.Length];
        WindowPartition partition = new(call, stored, memory, run);
        List<SqlValue[]> done = [];
        long doneBytes = 0, doneBytesMax = run.Memory.BatchBytes;
        IAsyncEnumerable<List<SqlValue[]>> batches = isInAnyOrder ? _sorted.ReadInAnyOrderAsync(run, seed) : _sorted.ReadAsync(run, seed);
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                for (int i = 0; i < key.Length; i++)
                    key[i] = call.PartitionBy[i].Evaluate(row, run);
                if (stored.Count > 0 && key.Length > 0 && !comparer.Equals(current, key))
                {
                    for (stored.IsComplete = true; FillBatch(); await run.YieldIfDue(BatchRowsMax))
                        yield return TakeBatch();
                    stored.Clear();
                    partition = new(call, stored, memory, run);
                }

                (current, key) = (key, current);
                stored.Add(row);
            }

            if (IsStable)
                partition.ReadAhead();
            while (IsStable && FillBatch())
                yield return TakeBatch();
            if (done.Count > 0)
                yield return TakeBatch();
            await run.YieldIfDue(rows.Count);
        }

        for (stored.IsComplete = true; FillBatch(); await run.YieldIfDue(BatchRowsMax))
            yield return TakeBatch();
        if (done.Count > 0)
            yield return done;

        // Adds the rows whose results are known, and returns true if it stopped because the batch is full.
        bool FillBatch()
        {
            bool isFull = false;
            while (!isFull && partition.TryTake() is { } row)
            {
                run.Cancellation.ThrowIfCancellationRequested();
                done.Add(row);
                isFull = (doneBytes += StatementMemory.SizeOf(row)) >= doneBytesMax || done.Count == BatchRowsMax;
            }

            stored.ReleaseBefore(partition.NeededFrom);
            return isFull;
        }

        List<SqlValue[]> TakeBatch()
        {
            (List<SqlValue[]> batch, done, doneBytes) = (done, [], 0);
            return batch;
        }
    }

    public static SortKey[] KeysOf(WindowCall call) => [.. call.PartitionBy.Select(SortKey.Ascending), .. call.OrderBy];

    private bool IsInOrderOf(SortKey[] keys) =>
        KeysOf(call) is var own && own.Length >= keys.Length && keys.Zip(own).All(static pair => pair.First.Matches(pair.Second));
}
