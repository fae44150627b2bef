using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// A pipeline stage: row processing that can be pushed down into a scan. A stage runs on any thread, one page at a time, with pages in any
/// order. Stages are immutable, and their expressions are stable within the statement; see <see cref="PureExpressions"/>.
/// </summary>
internal abstract record RowStage
{
    /// <summary>The fan-out limit for a stage that holds only a few rows whatever its input, so that only running time matters.</summary>
    protected const int FanOutOfFewMax = 65_536;

    /// <summary>
    /// The most bytes of rows and keys that the sink of a stage that <see cref="Reduces"/> may hold. Statement memory limits do not count
    /// them.
    /// </summary>
    protected const int HeldBytesMax = 4 * PlanNode.BatchBytesMax;

    // A reducing sink is flushed after this many rows, so that a query with infinite input still returns rows.
    private const int ReducedRowsMax = 16_384;

    /// <summary>The types of the values that the stage may append to a row.</summary>
    public virtual IEnumerable<SqlType> AddedTypes => [];

    /// <summary>Whether the stage is only an optimization, so that its consumer also accepts rows that bypassed the stage.</summary>
    public virtual bool IsOptional => false;

    /// <summary>Whether the stage returns fewer rows than it gets, and reduces more the more rows one sink sees.</summary>
    public virtual bool Reduces => false;

    /// <summary>Whether the stage only counts its rows, so that its sinks support <see cref="RowSink.AddRun"/>.</summary>
    public virtual bool OnlyCounts => false;

    /// <summary>
    /// The most rows that the stage accepts for each scanned row, because a sink cannot pause between them. A join with a larger fan-out
    /// produces batches instead of becoming a stage.
    /// </summary>
    public virtual int FanOutMax => 4_096;

    /// <summary>
    /// Conditions that cannot fail, and that a row must satisfy to affect this stage's output. A remote node need not send other rows.
    /// </summary>
    public virtual IEnumerable<BoundExpression> RuntimeFilters => [];

    /// <summary>The same for a scan on this node: the slots whose values must pass a filter, which is built on first use.</summary>
    public virtual IEnumerable<(int Slot, Lazy<KeyFilter> Filter)> KeyFilters => [];

    public abstract RowSink Begin(StatementRun run);

    /// <summary>Runs the stage on the consumer's thread over rows that are already materialized. The stage may modify those rows.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ApplyAsync(IAsyncEnumerable<List<SqlValue[]>> batches, StatementRun run) =>
        IsOptional ? batches : FeedAsync(batches, run);

    /// <summary>
    /// Runs the stage synchronously. Each row is fully processed before the next is requested, so the source may reuse its array.
    /// </summary>
    public IEnumerable<List<SqlValue[]>> Apply(IEnumerable<SqlValue[]> rows, StatementRun run)
    {
        RowSink sink = Begin(run);
        foreach (SqlValue[] row in rows)
        {
            sink.Add(row);
            if (!sink.IsFull)
                continue;
            yield return sink.Finish();
            sink = Begin(run);
        }

        yield return sink.Finish();
    }

    private async IAsyncEnumerable<List<SqlValue[]>> FeedAsync(IAsyncEnumerable<List<SqlValue[]>> batches, StatementRun run)
    {
        RowSink? sink = null;
        int count = 0, countMax = Reduces ? ReducedRowsMax : 1;
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
        {
            for (int i = 0; i < rows.Count; i++)
            {
                await run.YieldIfDue(1);
                (sink ??= Begin(run)).Add(rows[i]);
                if ((++count < countMax || i < rows.Count - 1) && !sink.IsFull)
                    continue;
                if (sink.Finish() is { Count: > 0 } given)
                    yield return given;
                (sink, count) = (null, 0);
            }
        }

        if (sink?.Finish() is { Count: > 0 } last)
            yield return last;
    }
}

/// <summary>The state of a pipeline stage while it processes one page.</summary>
internal abstract class RowSink
{
    /// <summary>Whether the sink holds about a batch of output, so that the page should end.</summary>
    public abstract bool IsFull { get; }

    /// <summary>Processes a row. The caller reuses <paramref name="row"/>, so a sink must copy whatever it keeps.</summary>
    public abstract void Add(SqlValue[] row);

    /// <summary>Counts further rows after one that was added.</summary>
    public virtual void AddRun(int count) => throw new NotSupportedException();

    /// <summary>Whether a top-N sink would certainly drop the next row if its first sort key had this value.</summary>
    public virtual bool Rejects(SqlValue firstKey) => false;

    public abstract List<SqlValue[]> Finish();
}

/// <summary>The final stage that returns every row unchanged.</summary>
internal sealed record CollectStage : RowStage
{
    public static CollectStage Instance { get; } = new();

    public override bool IsOptional => true;

    public override RowSink Begin(StatementRun run) => new Sink { BytesMax = run.Memory.BatchBytes / 4 };

    internal class Sink : RowSink
    {
        private readonly List<SqlValue[]> _rows = [];
        private long _bytes;

        public int BytesMax { get; init; } = PlanNode.BatchBytesMax / 4;

        public override bool IsFull => _bytes >= BytesMax;

        public override void Add(SqlValue[] row) => Keep(row.AsSpan().ToArray());

        protected void Keep(SqlValue[] row)
        {
            _rows.Add(row);
            _bytes += StatementMemory.SizeOf(row);
        }

        public override List<SqlValue[]> Finish() => _rows;
    }
}
