using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>MERGE: gives each joined row to the first branch that fits, and only then writes, so all conditions see one state.</summary>
/// <remarks>Updates and deletes lock their rows as they always do. If one has changed meanwhile, the whole statement runs again on a newer
/// snapshot, and so chooses its branches again. <paramref name="keySlot"/>: of the target's row; NULL: not matched.</remarks>
internal sealed class MergeNode(PlanNode source, string table, int keySlot, IReadOnlyList<MergeStep> steps) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public override string Describe() => $"Merge on {table}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        List<SqlValue[]> open = await source.ReadAllAsync(run, seed, memory).ConfigureAwait(false);
        HashSet<byte[]> changed = new(ByteOrder.Instance);
        foreach (MergeStep step in steps)
        {
            run.KeepResult(step.Rows, open.FindAll(row => row[keySlot].IsNull != step.IsMatched));
            using StatementMemory.Share share = run.Memory.Open();
            List<SqlValue[]> chosen = await step.Choice.ReadAllAsync(run, seed, share).ConfigureAwait(false);
            open = [.. open.Except(chosen)];
            run.KeepResult(step.Rows, chosen);
            if (step is { IsMatched: true, Change: not null } && !chosen.TrueForAll(row => changed.Add(row[keySlot].Bytes)))
            {
                throw new SqlException(SqlState.CardinalityViolation, "MERGE command cannot affect row a second time")
                {
                    Hint = "Ensure that not more than one source row matches any one target row.",
                };
            }
        }

        // Deletes and updates free unique values that inserts may take.
        foreach (PlanNode change in steps.Select(static step => step.Change).OfType<PlanNode>()
            .OrderBy(static change => change switch { DeleteNode => 0, UpdateNode => 1, _ => 2 }))
        {
            await foreach (List<SqlValue[]> rows in change.ReadAsync(run, seed).ConfigureAwait(false))
                yield return rows;
        }
    }
}
