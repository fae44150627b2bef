using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Partitions;

/// <summary>
/// A filter that needs parameters or the outer row. The scans of partition i are those from <c>Starts[i]</c> up to <c>Starts[i + 1]</c>.
/// </summary>
internal sealed record LatePruning(PartitionMap Map, PartitionFilter Filter, int[] Starts);

/// <summary>
/// Reads the leaf partitions of a table one after another, or merges them if they are sorted in <paramref name="order"/>.
/// </summary>
internal sealed class PartitionScanNode(ScopeTable names, PlanNode[] scans, LatePruning[] pruning, IReadOnlyList<SortKey> order) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => scans;

    public override IEnumerable<BoundExpression?> Reads =>
        pruning.SelectMany(static each => each.Filter.Reads).Concat(scans.Length == 0 ? [] : order.Select(static key => key.Value));

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(names);

    public override IReadOnlyList<SortKey> Order => order;

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => scans.Select(scan => (scan, order));

    public override string Describe() => (order.Count > 0 ? "Merge Append" : "Append") + (pruning.Length > 0 ? " with pruning" : "");

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) => Choose(run, seed).RunAsync(run, seed);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        run.Profile is null ? Choose(run, seed).ReadThroughAsync(stage, run, seed) : base.RunThroughAsync(stage, run, seed);

    private PlanNode Choose(StatementRun run, SqlValue[] seed)
    {
        bool[] isSkipped = new bool[scans.Length];
        foreach ((PartitionMap map, PartitionFilter filter, int[] starts) in pruning)
        {
            bool[] marks = filter.Apply(map, seed, run);
            for (int i = 0; i < marks.Length; i++)
            {
                if (!marks[i])
                    isSkipped.AsSpan(starts[i]..starts[i + 1]).Fill(value: true);
            }
        }

        PlanNode[] chosen = [.. scans.Where((_, i) => !isSkipped[i])];
        return order.Count == 0 || chosen.Length < 2 ? new AppendNode(chosen) : Merge(chosen);
    }

    private PlanNode Merge(ReadOnlySpan<PlanNode> some) =>
        some is [var only] ? only : new MergeAppendNode(Merge(some[..(some.Length / 2)]), Merge(some[(some.Length / 2)..]), order);
}
