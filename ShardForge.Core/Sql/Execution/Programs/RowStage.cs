using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>Work on rows that can be done where they are read: on any thread, a page at a time, in any order of the pages. Immutable;
/// its expressions are <see cref="PureExpressions"/>.</summary>
internal abstract record RowStage
{
    /// <summary>Types of the values that it may put behind the places of a row.</summary>
    public virtual IEnumerable<SqlType> AddedTypes => [];

    public abstract RowSink Begin(StatementRun run);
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

    public override RowSink Begin(StatementRun run) => new Sink();

    internal sealed class Sink : RowSink
    {
        private readonly List<SqlValue[]> _rows = [];
        private long _bytes;

        public override bool IsFull => _bytes >= PlanNode.BatchBytesMax / 4;

        public override void Add(SqlValue[] row)
        {
            _rows.Add(row.AsSpan().ToArray());
            _bytes += StatementMemory.SizeOf(row);
        }

        public override List<SqlValue[]> Finish() => _rows;
    }
}

/// <summary>Hands on the rows for which conditions hold.</summary>
internal sealed record FilterStage(IReadOnlyList<BoundExpression> Conditions, RowStage Next) : RowStage
{
    public override RowSink Begin(StatementRun run) => new Sink(Conditions, Next.Begin(run), run);

    private sealed class Sink(IReadOnlyList<BoundExpression> conditions, RowSink next, StatementRun run) : RowSink
    {
        public override bool IsFull => next.IsFull;

        public override void Add(SqlValue[] row)
        {
            if (FilterNode.Holds(conditions, row, run))
                next.Add(row);
        }

        public override List<SqlValue[]> Finish() => next.Finish();
    }
}
