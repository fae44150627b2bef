using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Values that a change saves in further slots of the statement's row, for OLD and NEW in RETURNING.</summary>
/// <remarks>They are added after the operators have been built, because RETURNING is bound last.</remarks>
internal sealed class SlotCopies
{
    public List<(int Slot, BoundExpression Value)> All { get; } = [];

    public void Apply(SqlValue[] row, StatementRun run)
    {
        foreach ((int slot, BoundExpression value) in All)
            row[slot] = value.Evaluate(row, run);
    }
}

/// <summary>Applies copies to the rows of a change. <paramref name="slots"/> includes those that the change fills or leaves NULL.</summary>
internal sealed class ReturningNode(PlanNode change, SlotCopies copies, IReadOnlyList<int> slots) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [change];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => slots.Select(static slot => (slot, SqlTypes.Unknown));

    public override string Describe() => "Returning";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in change.ReadAsync(run, seed).ConfigureAwait(false))
        {
            rows.ForEach(row => copies.Apply(row, run));
            yield return rows;
        }
    }
}
