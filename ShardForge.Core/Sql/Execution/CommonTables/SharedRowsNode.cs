using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Plan.Expressions;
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

    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => $"CTE {name}";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        Share(run, seed)?.ReadAsync() ?? input.ReadAsync(run, seed);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        Share(run, seed) is { } shared ? stage.ApplyAsync(shared.ReadAsync(), run) : input.ReadThroughAsync(stage, run, seed);

    /// <summary>What another reader need not pay for in this execution.</summary>
    public double CostPaid(StatementRun run) =>
        run.FindResult<SharedRows>(this) is { IsBegun: true } && input.Estimate is var (rows, cost) ? Math.Max(cost - rows, 0) : 0;

    /// <returns>Null: the reader streams the rows.</returns>
    private SharedRows? Share(StatementRun run, SqlValue[] seed)
    {
        if (run.FindResult<SharedRows>(this) is { } known)
            return known;
        SharedRows shared = new(input, run, seed);
        run.KeepResult(this, shared);
        return MayRunAgain && ReaderCount == 1 ? null : shared;
    }

    /// <summary>What was read so far, and where it goes on.</summary>
    private sealed class SharedRows(PlanNode input, StatementRun run, SqlValue[] seed) : IAsyncDisposable
    {
        private readonly RowBuffer _rows = new(run);
        private readonly RowPacker? _packer = RowPacker.For(seed);
        private IAsyncEnumerator<List<SqlValue[]>>? _source;

        public bool IsBegun => _source is not null;

        public async IAsyncEnumerable<List<SqlValue[]>> ReadAsync()
        {
            _source ??= input.ReadAsync(run, seed).GetAsyncEnumerator(CancellationToken.None);
            for (long position = 0; ;)
            {
                if (_rows.Read(ref position) is { } rows)
                    yield return _packer is null ? rows : rows.ConvertAll(row => _packer.Unpack(row));
                else if (await _source.MoveNextAsync().ConfigureAwait(false))
                    _rows.Add(_packer is null ? _source.Current : _source.Current.ConvertAll(row => _packer.Pack(row)));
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
