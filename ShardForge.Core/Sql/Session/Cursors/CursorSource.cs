using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>
/// The running query of a cursor. It outlives the DECLARE statement, and is cancelled if a statement that fetches from it is.
/// </summary>
internal sealed class CursorSource : IAsyncDisposable
{
    private readonly CancellationTokenSource _stop = new();
    private readonly StatementRun _run;
    private readonly IAsyncEnumerator<List<SqlValue[]>> _batches;
    private RowBuffer? _held;
    private long _heldPosition;

    public CursorSource(StatementPlan plan, Func<CancellationToken, StatementRun> createRun)
        : this(createRun, run => ResultRows.ReadAsync(plan, run)) => Writes = plan.Writes;

    public CursorSource(Func<CancellationToken, StatementRun> createRun, Func<StatementRun, IAsyncEnumerable<List<SqlValue[]>>> read)
    {
        _run = createRun(_stop.Token);
        _batches = read(_run).GetAsyncEnumerator(CancellationToken.None);
    }

    public StatementMemory Memory => _run.Memory;

    /// <summary>Whether reading may lock or change rows.</summary>
    public bool Writes { get; init; }

    /// <summary>Whether the first FETCH has to call <see cref="HoldAsync"/>.</summary>
    public bool RunsWhole { get; init; }

    /// <summary>How often the query has been asked for a batch.</summary>
    public long StepCount { get; private set; }

    /// <summary>Whether the query has failed, so that no more rows can be read.</summary>
    public bool HasFailed { get; private set; }

    /// <summary>Whether the query is computing a batch. A function that it calls may then try to close the cursor.</summary>
    public bool IsRunning { get; private set; }

    /// <returns>The next batch of rows, or null at the end.</returns>
    public async ValueTask<List<SqlValue[]>?> ReadAsync(CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (_held is not null)
            return _held.Read(ref _heldPosition);
        HasFailed = IsRunning = true;
        StepCount++;
        bool hasMore;
        try
        {
            await using (cancellationToken.UnsafeRegister(static stop => ((CancellationTokenSource)stop!).Cancel(), _stop)
                .ConfigureAwait(false))
                hasMore = await _batches.MoveNextAsync().ConfigureAwait(false);
        }
        finally
        {
            IsRunning = false;
        }

        _stop.Token.ThrowIfCancellationRequested();
        HasFailed = false;
        return hasMore ? _batches.Current : null;
    }

    /// <summary>
    /// Materializes all rows of a WITH HOLD cursor, which outlives its snapshot. Rows beyond <c>work_mem</c> spill to a file.
    /// </summary>
    /// <exception cref="SqlException">The query has failed.</exception>
    public async ValueTask HoldAsync(CancellationToken cancellationToken)
    {
        if (_held is not null)
            return;
        RowBuffer rows = new(_run);
        try
        {
            while (await ReadAsync(cancellationToken).ConfigureAwait(false) is { } batch)
                rows.Add(batch);
        }
        finally
        {
            _held = rows;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _batches.DisposeAsync().ConfigureAwait(false);
        _held?.Dispose();
        _stop.Dispose();
    }
}
