using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>
/// Announces the <c>nextval</c> calls that a batch of rows is certain to make, so that one request fetches all their values.
/// </summary>
/// <remarks>
/// Nothing else may run or wait until the batch is disposed. Otherwise the values would have been drawn noticeably before their calls.
/// </remarks>
internal readonly struct SequenceBatch : IDisposable
{
    private readonly SessionSequences? _sequences;

    /// <summary>Starts a batch in which each of the <paramref name="rows"/> calls each sequence in <paramref name="calls"/> once.</summary>
    public SequenceBatch(StatementRun run, uint[] calls, int rows)
    {
        // Batches do not nest: the calls of one VALUES row already belong to the list's batch.
        _sequences = (long)calls.Length * rows > 1 && run.Sequences is { IsInBatch: false } ? run.Sequences : null;
        foreach (uint sequence in calls)
            _sequences?.Expect(sequence, rows);
    }

    /// <summary>Returns the sequence of each step, or none unless all steps are unconditional calls of <c>nextval</c>.</summary>
    public static uint[] FindCalls(IEnumerable<Subquery> steps)
    {
        uint?[] calls = [.. steps.Select(static step => step.Guards.Count > 0 ? null : SequenceOf(step))];
        return calls.Contains(null) ? [] : Array.ConvertAll(calls, static oid => oid!.Value);
    }

    /// <summary>Returns the sequence if the step is a call of <c>nextval</c> with a constant name, and otherwise null.</summary>
    /// <remarks>A key with a pool needs no request, and its number must not overtake those that a batch has drawn for later rows.</remarks>
    private static uint? SequenceOf(Subquery step) =>
        step.Query.Node is NextValueNode { Pooled: null } next ? next.Oid : (step.Query.Node as SequenceNode)?.NextOf;

    public void Dispose() => _sequences?.EndBatch();
}

/// <summary>
/// A VALUES list whose only plan steps are the <c>nextval</c> <paramref name="calls"/>. All its rows draw their values in one batch.
/// </summary>
internal sealed class NumberedValuesNode(PlanNode values, uint[] calls) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [values];

    public override string Describe() => "Values Scan";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        run.IsRowByRow ? values.ReadAsync(run, seed) : NumberAllAsync(run, seed);

    private async IAsyncEnumerable<List<SqlValue[]>> NumberAllAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        List<SqlValue[]> rows;
        using (new SequenceBatch(run, calls, rows: 1))
            rows = await values.ReadAllAsync(run, seed, memory).ConfigureAwait(false);
        yield return rows;
    }
}
