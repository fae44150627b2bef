using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Sorts rows for ORDER BY. Under a LIMIT it is a top-N sort, which keeps only the rows that can still be among the first.
/// </summary>
internal sealed class SortNode(PlanNode input, IReadOnlyList<SortKey> keys, BoundExpression? limit = null, BoundExpression? offset = null)
    : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    // A packed row begins with its keys.
    private SortKey[] PackedKeys => field ??= [.. keys.Select(static (key, i) => key.AtSlot(i))];

    public override IEnumerable<BoundExpression?> Reads => [limit, offset, .. keys.Select(static key => key.Value)];

    public override IReadOnlyList<SortKey> Order => keys;

    public override string Describe() => limit is null ? "Sort" : "Top-N Sort";

    public SortNode WithLimit(BoundExpression? wanted, BoundExpression? skipped) => new(input, keys, wanted, skipped);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long wanted = LimitNode.CountWanted(limit, offset, run, seed);
        RowPacker? packer = wanted > TopNStage.CountMax ? RowPacker.For(seed) : null;
        using ExternalSorter sorter = new(run, packer is null ? keys : PackedKeys, wanted);
        RowStage stage = wanted is > 0 and <= TopNStage.CountMax && keys.All(static key => PureExpressions.IsStable(key.Value))
            ? new TopNStage(keys, (int)wanted) : CollectStage.Instance;
        await foreach (List<SqlValue[]> rows in input.ReadThroughAsync(stage, run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
                sorter.Add(packer is null ? row : Pack(packer, row, run));
        }

        IEnumerable<SqlValue[]> sorted =
            packer is null ? sorter.Read() : sorter.Read().Select(row => packer.Unpack(row.AsSpan(keys.Count)));
        foreach (List<SqlValue[]> rows in InBatches(sorted, run))
            yield return rows;
    }

    private SqlValue[] Pack(RowPacker packer, SqlValue[] row, StatementRun run)
    {
        SqlValue[] packed = packer.Pack(row, room: keys.Count);
        for (int i = 0; i < keys.Count; i++)
            packed[i] = keys[i].Value.Evaluate(row, run);
        return packed;
    }
}
