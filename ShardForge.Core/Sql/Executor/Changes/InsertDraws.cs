using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Gives back the sequence numbers of the rows that a failed INSERT has not begun (R111).</summary>
/// <remarks>
/// Rows get their numbers in batches, before any of them is written. If the second of 1,000 rows is a duplicate, PostgreSQL has drawn two
/// numbers. The other 998 have been in rows that are neither written nor returned, so they can be issued again.
/// </remarks>
internal sealed class InsertDraws
{
    private readonly SessionSequences _sequences;

    // The sequences that each row calls in the operator itself, and those that its source calls.
    private readonly uint[] _own;
    private readonly SourceCalls[] _ofSource;
    private long[] _beforeBatch = [], _afterBatch = [];
    private List<SqlValue[]> _batch = [];

    private InsertDraws(SessionSequences sequences, uint[] own, SourceCalls[] ofSource) =>
        (_sequences, _own, _ofSource) = (sequences, own, ofSource);

    /// <summary>The source's calls of one sequence. A row holds each result in a slot, or NULL if it has not made that call.</summary>
    private sealed class SourceCalls(uint oid, IEnumerable<int> slots, long countBefore)
    {
        private readonly int[] _slots = [.. slots];

        public uint Oid => oid;

        /// <summary>The session's count of calls before the statement.</summary>
        public long CountBefore => countBefore;

        /// <summary>That count after the last row that the source has returned.</summary>
        public long CountAfter { get; set; }

        /// <summary>The calls of the rows after the current batch.</summary>
        public long Unreached { get; set; }

        public long CountIn(List<SqlValue[]> rows)
        {
            long count = 0;
            foreach (SqlValue[] row in rows)
            {
                foreach (int slot in _slots)
                    count += row[slot].IsNull ? 0 : 1;
            }

            return count;
        }
    }

    // PostgreSQL's COPY also numbers a batch of rows before it looks for duplicates, unless a BEFORE trigger fires.
    private bool BeginsWholeBatch { get; init; }

    /// <summary>Finds the slots of the <c>nextval</c> calls whose rows reach the insert one for one and in their order.</summary>
    public static ILookup<uint, int> FindCalls(PlanNode source)
    {
        List<(uint Oid, int Slot)> calls = [];
        for (Stack<PlanNode> open = new([source]); open.TryPop(out PlanNode? node);)
        {
            foreach (Subquery step in (node as SubqueryNode)?.Queries ?? [])
            {
                if (SequenceBatch.SequenceOf(step) is { } oid)
                    calls.Add((oid, step.Slot));
            }

            foreach (PlanNode input in node is AppendNode ? node.Inputs
                : node is SubqueryNode or ProjectNode or NumberedValuesNode ? [node.Inputs[0]] : [])
            {
                open.Push(input);
            }
        }

        return calls.ToLookup(static call => call.Oid, static call => call.Slot);
    }

    /// <returns>Null if the statement draws no numbers ahead.</returns>
    public static InsertDraws? For(InsertNode insert, StatementRun run)
    {
        if (insert.IsSingleRow || insert.NextValues.Length + insert.CallsOfSource.Count == 0 || run.Sequences is not { } sequences)
            return null;
        bool isWhole = insert is { IsCopy: true, IsOfMerge: false } && insert.Triggers?.HasBeforeRow != true;
        SourceCalls[] ofSource =
            isWhole ? [] : [.. insert.CallsOfSource.Select(slots => new SourceCalls(slots.Key, slots, sequences.CountCalls(slots.Key)))];
        return new InsertDraws(sequences, insert.NextValues, ofSource) { BeginsWholeBatch = isWhole };
    }

    public async IAsyncEnumerable<List<SqlValue[]>> CountAsync(IAsyncEnumerable<List<SqlValue[]>> source)
    {
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            foreach (SourceCalls calls in _ofSource)
                (calls.Unreached, calls.CountAfter) = (calls.Unreached + calls.CountIn(rows), _sequences.CountCalls(calls.Oid));
            yield return rows;
        }
    }

    public void BeginBatch(List<SqlValue[]> rows)
    {
        _batch = rows;
        foreach (SourceCalls calls in _ofSource)
            calls.Unreached -= calls.CountIn(rows);
        _beforeBatch = Array.ConvertAll(_own, _sequences.CountCalls);
    }

    /// <summary>Notes that the batch has been written or has failed. Later calls are made by whatever reads its rows.</summary>
    public void EndBatch() => _afterBatch = Array.ConvertAll(_own, _sequences.CountCalls);

    /// <summary>Gives back the numbers of the rows after <paramref name="failed"/>, which is a source row of the current batch.</summary>
    public Task GiveBackAsync(SqlValue[]? failed)
    {
        int count = _batch.Count, begun = !BeginsWholeBatch && _batch.IndexOf(failed!) is >= 0 and var at ? at + 1 : count;
        Dictionary<uint, long> undone = [];
        foreach ((int i, uint oid) in _own.Index())
        {
            long calls = _own.Count(each => each == oid), made = _afterBatch[i] - _beforeBatch[i];
            bool areLast = made <= count * calls && _sequences.CountCalls(oid) == _afterBatch[i];
            undone[oid] = areLast ? Math.Max(made - (begun * calls), 0) : 0;
        }

        // The source's numbers are the session's last ones only if nothing has called the sequence since. Those of an earlier statement
        // are never undone.
        foreach (SourceCalls calls in _ofSource.Where(each => _sequences.CountCalls(each.Oid) == each.CountAfter))
            undone[calls.Oid] = Math.Min(calls.Unreached + calls.CountIn(_batch[begun..]), calls.CountAfter - calls.CountBefore);
        return _sequences.GiveBackAsync(undone);
    }
}
