using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>A stateless pipeline stage, which passes its rows on to the next stage in order.</summary>
internal abstract record PassingStage(RowStage Next) : RowStage
{
    public override bool Reduces => Next.Reduces;

    public override int FanOutMax => Next.FanOutMax;

    public override IEnumerable<BoundExpression> RuntimeFilters => Next.RuntimeFilters;

    public override IEnumerable<(int Slot, Lazy<KeyFilter> Filter)> KeyFilters => Next.KeyFilters;

    protected RowSink BeginNext(StatementRun run)
    {
        StackGuard.Check();
        return Next.Begin(run);
    }

    protected abstract class PassingSink(RowSink next) : RowSink
    {
        protected RowSink Next { get; } = next;

        public sealed override bool IsFull => Next.IsFull;

        public sealed override List<SqlValue[]> Finish() => Next.Finish();
    }
}

/// <summary>Passes on the rows that satisfy the conditions.</summary>
internal sealed record FilterStage(IReadOnlyList<BoundExpression> Conditions, RowStage Next) : PassingStage(Next)
{
    public override RowSink Begin(StatementRun run) => new Sink(Conditions, BeginNext(run), run);

    private sealed class Sink(IReadOnlyList<BoundExpression> conditions, RowSink next, StatementRun run) : PassingSink(next)
    {
        public override void Add(SqlValue[] row)
        {
            if (FilterNode.Holds(conditions, row, run))
                Next.Add(row);
        }
    }
}

/// <summary>
/// Evaluates expressions and stores them in slots of a copy of <paramref name="Seed"/>, or of the input row if that is null.
/// </summary>
internal sealed record ProjectStage(BoundExpression[] Values, int[] Slots, SqlValue[]? Seed, RowStage Next) : PassingStage(Next)
{
    public override IEnumerable<BoundExpression> RuntimeFilters =>
        Next.RuntimeFilters.Select(demand => SlotFinder.Replace(demand, SourceOf)).OfType<BoundExpression>();

    public override IEnumerable<(int Slot, Lazy<KeyFilter> Filter)> KeyFilters => Next.KeyFilters
        .Select(each => (Slot: SourceOf(each.Slot)?.Slot ?? -1, each.Filter)).Where(static each => each.Slot >= 0);

    public override RowSink Begin(StatementRun run) => new Sink(Values, Slots, Seed is null ? null : [.. Seed], BeginNext(run), run);

    private SlotValue? SourceOf(int slot) => Values.ElementAtOrDefault(Array.IndexOf(Slots, slot)) as SlotValue;

    private sealed class Sink(BoundExpression[] values, int[] slots, SqlValue[]? own, RowSink next, StatementRun run) : PassingSink(next)
    {
        public override void Add(SqlValue[] row)
        {
            SqlValue[] target = own ?? row;
            for (int i = 0; i < slots.Length; i++)
                values[i].Evaluate(row, run).CopyTo(ref target[slots[i]]);
            Next.Add(target);
        }
    }
}
