using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Ctes;

/// <summary>
/// A materialized CTE, which several parts of a statement can read. Its rows are computed once and on demand, so an infinite recursion
/// works under a LIMIT.
/// </summary>
internal sealed class CteScanNode(PlanNode input, string name) : PlanNode
{
    /// <summary>
    /// Whether the query returns the same rows each time. A single reader then streams the rows, and they are materialized only if it reads
    /// them again.
    /// </summary>
    public bool MayRunAgain { get; init; }

    /// <summary>The number of references to the CTE, counted during planning.</summary>
    public int ReaderCount { get; set; }

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => $"CTE {name}";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        Share(run, seed)?.ReadAsync() ?? input.ReadAsync(run, seed);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        Share(run, seed) is { } shared ? stage.ApplyAsync(shared.ReadAsync(), run) : input.ReadThroughAsync(stage, run, seed);

    /// <summary>Returns the cost that this execution has already paid for the rows, and that another reader would not pay again.</summary>
    public double CostPaid(StatementRun run) =>
        run.FindResult<SharedRows>(this) is { IsBegun: true } && input.Estimate is var (rows, cost) ? Math.Max(cost - rows, 0) : 0;

    /// <summary>Returns the materialized rows, or null if the reader should stream from the input.</summary>
    private SharedRows? Share(StatementRun run, SqlValue[] seed)
    {
        if (run.FindResult<SharedRows>(this) is { } known)
            return known;
        SharedRows shared = new(input, run, seed);
        run.KeepResult(this, shared);
        return MayRunAgain && ReaderCount == 1 ? null : shared;
    }

    /// <summary>The rows materialized so far, and the open input that produces the rest.</summary>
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
