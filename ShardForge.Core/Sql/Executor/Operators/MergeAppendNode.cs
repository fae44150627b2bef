using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Merges two inputs that are sorted in the same order. Reads only as much of them as the consumer needs.</summary>
internal sealed class MergeAppendNode(PlanNode first, PlanNode second, IReadOnlyList<SortKey> order) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [first, second];

    public override IEnumerable<BoundExpression?> Reads => order.Select(static key => key.Value);

    public override IReadOnlyList<SortKey> Order => order;

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [(first, order), (second, order)];

    public override string Describe() => "Merge Append";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        Side left = new(OrderCheck.Apply(first.ReadAsync(run, seed), order, run));
        Side right = new(OrderCheck.Apply(second.ReadAsync(run, seed), order, run));
        await using ConfiguredAsyncDisposable endingLeft = left.Batches.ConfigureAwait(false);
        await using ConfiguredAsyncDisposable endingRight = right.Batches.ConfigureAwait(false);
        while (true)
        {
            bool hasLeft = await left.FillAsync().ConfigureAwait(false), hasRight = await right.FillAsync().ConfigureAwait(false);
            if (!hasLeft && !hasRight)
                yield break;
            List<SqlValue[]> merged = [];
            while (left.Rows.Count > 0 == hasLeft && right.Rows.Count > 0 == hasRight)
            {
                bool isLeftNext = !hasRight || (hasLeft && Compare(left.Rows.Peek(), right.Rows.Peek(), run) <= 0);
                merged.Add((isLeftNext ? left : right).Rows.Dequeue());
            }

            yield return merged;
        }
    }

    private int Compare(SqlValue[] left, SqlValue[] right, StatementRun run)
    {
        int result = 0;
        for (int i = 0; result == 0 && i < order.Count; i++)
            result = order[i].Compare(order[i].Value.Evaluate(left, run), order[i].Value.Evaluate(right, run));
        return result;
    }

    private sealed class Side(IAsyncEnumerable<List<SqlValue[]>> batches)
    {
        private bool _hasEnded;

        public IAsyncEnumerator<List<SqlValue[]>> Batches { get; } = batches.GetAsyncEnumerator();

        public Queue<SqlValue[]> Rows { get; private set; } = [];

        /// <summary>Fetches the next batch if no rows are buffered. Returns false at the end of the input.</summary>
        public async ValueTask<bool> FillAsync()
        {
            while (Rows.Count == 0 && !_hasEnded)
            {
                _hasEnded = !await Batches.MoveNextAsync().ConfigureAwait(false);
                Rows = _hasEnded ? Rows : new(Batches.Current);
            }

            return Rows.Count > 0;
        }
    }
}
