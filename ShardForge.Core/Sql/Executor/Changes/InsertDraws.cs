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
    private readonly ISequences _sequences;

    // The sequences that each row calls in the operator itself, and in the last step of its source.
    private readonly uint[] _own, _ofSource;
    private long[] _beforeBatch = [], _afterSource = [];
    private List<SqlValue[]> _batch = [];
    private long _unreached;

    // PostgreSQL's COPY also numbers a batch of rows before it looks for duplicates, unless a BEFORE trigger fires.
    private bool BeginsWholeBatch { get; init; }

    private InsertDraws(ISequences sequences, uint[] own, uint[] ofSource) => (_sequences, _own, _ofSource) = (sequences, own, ofSource);

    /// <returns>Null if the statement draws no numbers ahead.</returns>
    public static InsertDraws? For(InsertNode insert, StatementRun run)
    {
        uint[] ofSource = (insert.Source as SubqueryNode)?.NextValues ?? (insert.Source as NumberedValuesNode)?.CallsOfEachRow ?? [];
        bool isWhole = insert is { IsCopy: true, IsOfMerge: false } && insert.Triggers?.HasBeforeRow != true;
        return insert.IsSingleRow || insert.NextValues.Length + ofSource.Length == 0 || run.Sequences is null ? null
            : new InsertDraws(run.Sequences, insert.NextValues, isWhole ? [] : ofSource) { BeginsWholeBatch = isWhole };
    }

    public async IAsyncEnumerable<List<SqlValue[]>> CountAsync(IAsyncEnumerable<List<SqlValue[]>> source)
    {
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            _unreached += rows.Count;
            _afterSource = Array.ConvertAll(_ofSource, _sequences.CountCalls);
            yield return rows;
        }
    }

    public void BeginBatch(List<SqlValue[]> rows)
    {
        _batch = rows;
        _unreached -= rows.Count;
        _beforeBatch = Array.ConvertAll(_own, _sequences.CountCalls);
    }

    /// <summary>Gives back the numbers of the rows after <paramref name="failed"/>, which is a source row of the current batch.</summary>
    public Task GiveBackAsync(SqlValue[]? failed)
    {
        int count = _batch.Count, begun = !BeginsWholeBatch && _batch.IndexOf(failed!) is >= 0 and var at ? at + 1 : count;
        Dictionary<uint, long> undone = [];
        foreach ((int i, uint oid) in _own.Index())
        {
            long calls = _own.Count(each => each == oid), made = _sequences.CountCalls(oid) - _beforeBatch[i];
            undone[oid] = made > count * calls ? 0 : Math.Max(made - (begun * calls), 0);
        }

        // The source's numbers are the session's last ones only if nothing has called the sequence since.
        foreach ((int i, uint oid) in _ofSource.Index())
        {
            if (_sequences.CountCalls(oid) == _afterSource[i])
                undone[oid] = (_unreached + count - begun) * _ofSource.Count(each => each == oid);
        }

        return _sequences.GiveBackAsync(undone);
    }
}
