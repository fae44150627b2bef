using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.CommonTables;

/// <summary>Rows of a query that several parts of a statement use. They are computed once, and only as far as somebody reads them: so a
/// recursion without an end is good enough for a LIMIT.</summary>
internal sealed class SharedRowsNode(PlanNode input, string name) : PlanNode
{
    /// <summary>It gives the same rows each time. So a sole reader streams them, and they are kept only if it comes back.</summary>
    public bool MayRunAgain { get; init; }

    /// <summary>Counted while the statement is planned.</summary>
    public int ReaderCount { get; set; }

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => $"CTE {name}";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        if (run.FindResult<SharedRows>(this) is { } known)
            return known.ReadAsync();
        SharedRows shared = new(input, run, seed);
        run.KeepResult(this, shared);
        return MayRunAgain && ReaderCount == 1 ? input.ReadAsync(run, seed) : shared.ReadAsync();
    }

    /// <summary>What was read so far, and where it goes on.</summary>
    private sealed class SharedRows(PlanNode input, StatementRun run, SqlValue[] seed) : IAsyncDisposable
    {
        private readonly RowBuffer _rows = new(run);
        private IAsyncEnumerator<List<SqlValue[]>>? _source;

        public async IAsyncEnumerable<List<SqlValue[]>> ReadAsync()
        {
            _source ??= input.ReadAsync(run, seed).GetAsyncEnumerator(CancellationToken.None);
            for (long position = 0; ;)
            {
                if (_rows.Read(ref position) is { } rows)
                    yield return rows;
                else if (await _source.MoveNextAsync().ConfigureAwait(false))
                    _rows.Add(_source.Current);
                else
                    yield break;
            }
        }

        public ValueTask DisposeAsync()
        {
            _rows.Dispose();
            return _source?.DisposeAsync() ?? default;
        }
    }
}
