using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>Fires the statement triggers around a change. An upsert and MERGE have a set for each of their operations.</summary>
internal sealed class StatementTriggersNode(PlanNode change, IReadOnlyList<TriggerSet> sets) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [change];

    public override string Describe() => "Statement Triggers";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        foreach (TriggerSet set in sets)
            await set.BeginStatementAsync(run).ConfigureAwait(false);
        await foreach (List<SqlValue[]> rows in change.ReadAsync(run, seed).ConfigureAwait(false))
            yield return rows;
        foreach (TriggerSet set in sets.Reverse())
            await set.EndStatementAsync(run).ConfigureAwait(false);
    }
}

/// <summary>Changes a view through its INSTEAD OF triggers, and passes on the rows that they return.</summary>
/// <remarks><paramref name="values"/> has the new value of each column, or null where an update keeps the old one.</remarks>
internal sealed class InsteadOfNode(
    PlanNode source, TriggerSet triggers, TriggerType operation, ScopeTable view, IReadOnlyList<BoundExpression?> values) : PlanNode
{
    private readonly int[] _slots = [.. view.Columns.Select(static column => column.Slot)];

    public override IReadOnlyList<PlanNode> Inputs => [source];

    /// <inheritdoc cref="RowUpdate.OldRow"/>
    public required SlotCopies OldRow { get; init; }

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(view);

    public override string Describe() => $"{operation} on {view.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => DescribeChange($"{operation}", view.Name);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        // The source is read while the triggers write.
        Invariant.Check(run.View.IsFrozen);
        await foreach (List<SqlValue[]> rows in source.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] shown in rows)
            {
                await run.YieldIfDue();
                run.InsertedRow = shown;
                SqlValue[]? old = operation == TriggerType.Insert ? null : Array.ConvertAll(_slots, slot => shown[slot]);
                SqlValue[]? row = operation == TriggerType.Delete ? null
                    : [.. values.Select((each, i) => each?.Evaluate(shown, run) ?? old![i])];
                if (await triggers.BeforeRowAsync(old, row, run).ConfigureAwait(false) is not { } result)
                    continue;
                if (operation == TriggerType.Update)
                    OldRow.Apply(shown, run);
                for (int i = 0; i < _slots.Length; i++)
                    shown[_slots[i]] = result[i];
                yield return [shown];
            }
        }
    }
}

/// <summary>Reads a transition table of the trigger whose function runs the statement.</summary>
internal sealed class TransitionScanNode(string name, bool isNew, int[] slots) : PlanNode
{
    public override IEnumerable<BoundExpression?> Reads => [];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => slots.Select(static slot => (slot, SqlTypes.Unknown));

    public override string Describe() => $"Named Tuplestore Scan on {name}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        TriggerState state = ((TransitionTables)run.Context.Frame!.Transitions!).State;
        for (long position = 0; state.RowsOf(isNew, run).ReadBatch(ref position) is { Count: > 0 } rows;)
        {
            await run.YieldIfDue(rows.Count);
            yield return rows.ConvertAll(values =>
            {
                SqlValue[] row = Copy(seed);
                for (int i = 0; i < slots.Length; i++)
                    row[slots[i]] = values[i];
                return row;
            });
        }
    }
}
