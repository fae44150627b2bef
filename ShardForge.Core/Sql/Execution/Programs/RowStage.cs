using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>Work on rows that can be done where they are read: on any thread, a page at a time, in any order of the pages. Immutable;
/// its expressions are steady, see <see cref="PureExpressions"/>.</summary>
internal abstract record RowStage
{
    /// <summary>Of a stage that holds a few rows however many it gets: only its time counts.</summary>
    protected const int FanOutOfFewMax = 65_536;

    /// <summary>What the sink of a stage that <see cref="Reduces"/> may hold of rows and keys. No limit of the statement sees it.</summary>
    protected const int HeldBytesMax = 4 * PlanNode.BatchBytesMax;

    // A query without an end has to give rows all the same.
    private const int ReducedRowsMax = 16_384;

    /// <summary>Types of the values that it may put behind the places of a row.</summary>
    public virtual IEnumerable<SqlType> AddedTypes => [];

    /// <summary>It only spares its reader work, who takes rows that it has not seen just as well.</summary>
    public virtual bool IsOptional => false;

    /// <summary>It gives less than it gets, and so the less the more rows a sink sees.</summary>
    public virtual bool Reduces => false;

    /// <summary>How many rows it may get for one that is read: a sink cannot stop between them. A join that would give it more makes its
    /// rows a batch at a time instead.</summary>
    public virtual int FanOutMax => 4_096;

    /// <summary>Conditions that cannot fail, and without which a row comes to nothing here: another node need not send it.</summary>
    public virtual IEnumerable<BoundExpression> Demands => [];

    public abstract RowSink Begin(StatementRun run);

    /// <summary>Runs it on the reader's thread over rows that are there already, and may change them.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> ApplyAsync(IAsyncEnumerable<List<SqlValue[]>> batches, StatementRun run) =>
        IsOptional ? batches : FeedAsync(batches, run);

    /// <summary>The same; each row is done with before the next one is asked for.</summary>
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

/// <summary>A stage at work on one page.</summary>
internal abstract class RowSink
{
    /// <summary>What it has to give is about a batch: the page should end.</summary>
    public abstract bool IsFull { get; }

    /// <summary><paramref name="row"/>: used again for the next call, so a sink copies what it keeps.</summary>
    public abstract void Add(SqlValue[] row);

    public abstract List<SqlValue[]> Finish();
}

/// <summary>Gives every row.</summary>
internal sealed record CollectStage : RowStage
{
    public static CollectStage Instance { get; } = new();

    public override bool IsOptional => true;

    public override RowSink Begin(StatementRun run) => new Sink();

    internal class Sink : RowSink
    {
        private readonly List<SqlValue[]> _rows = [];
        private long _bytes;

        public override bool IsFull => _bytes >= PlanNode.BatchBytesMax / 4;

        public override void Add(SqlValue[] row) => Keep(row.AsSpan().ToArray());

        protected void Keep(SqlValue[] row)
        {
            _rows.Add(row);
            _bytes += StatementMemory.SizeOf(row);
        }

        public override List<SqlValue[]> Finish() => _rows;
    }
}
