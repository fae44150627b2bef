using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// Top-N pushdown: returns the first rows of a page in sort order, since no other row of the page can be among the first overall. Ties go
/// to the earlier rows.
/// </summary>
internal sealed record TopNStage(IReadOnlyList<SortKey> Keys, int Count) : RowStage
{
    /// <summary>The largest N that is pushed down. With a larger N, a page would keep most of its rows.</summary>
    public const int CountMax = 2_048;

    public override bool IsOptional => true;

    public override bool Reduces => true;

    public override int FanOutMax => FanOutOfFewMax;

    public override RowSink Begin(StatementRun run) => new Sink([.. Keys], Count, run);

    private sealed record Kept(SqlValue[] Key, SqlValue[] Row, int Number)
    {
        public long Bytes { get; } = StatementMemory.SizeOf(Key) + StatementMemory.SizeOf(Row);
    }

    private sealed class Sink(SortKey[] keys, int count, StatementRun run) : RowSink, IComparer<Kept>
    {
        private readonly SqlValue[] _key = new SqlValue[keys.Length];
        private int _number;
        private long _bytes;

        public override bool IsFull => _bytes >= HeldBytesMax;

        // A max-heap: the row that sorts last is on top.
        private PriorityQueue<Kept, Kept> Best => field ??= new(this);

        public override void Add(SqlValue[] row)
        {
            for (int i = 0; i < keys.Length; i++)
                _key[i] = keys[i].Value.Evaluate(row, run);
            if (Best.Count == count && Compare(_key, Best.Peek().Key) >= 0)
                return;
            Kept kept = new([.. _key], [.. row], _number++);
            _bytes += kept.Bytes;
            if (Best.Count == count)
                _bytes -= Best.DequeueEnqueue(kept, kept).Bytes;
            else
                Best.Enqueue(kept, kept);
        }

        public override bool Rejects(SqlValue firstKey) =>
            Best.Count == count && keys[0].Compare(firstKey, Best.Peek().Key[0]) >= (keys.Length == 1 ? 0 : 1);

        public override List<SqlValue[]> Finish() =>
            [.. Best.UnorderedItems.OrderBy(static item => item.Element.Number).Select(static item => item.Element.Row)];

        public int Compare(Kept? x, Kept? y) => Compare(y!.Key, x!.Key) is not 0 and int order ? order : y.Number - x.Number;

        private int Compare(SqlValue[] left, SqlValue[] right)
        {
            int order = 0;
            for (int i = 0; i < keys.Length && order == 0; i++)
                order = keys[i].Compare(left[i], right[i]);
            return order;
        }
    }
}
