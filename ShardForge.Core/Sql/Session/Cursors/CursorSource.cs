using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>The query of a cursor. It outlives the statement that began it, and is cancelled with whichever one reads from it.</summary>
internal sealed class CursorSource : IAsyncDisposable
{
    private readonly CancellationTokenSource _stop = new();
    private readonly StatementRun _run;
    private readonly IAsyncEnumerator<List<SqlValue[]>> _batches;
    private RowBuffer? _held;
    private long _heldPosition;

    public CursorSource(StatementPlan plan, Func<CancellationToken, StatementRun> createRun)
    {
        _run = createRun(_stop.Token);
        _batches = ResultRows.ReadAsync(plan, _run).GetAsyncEnumerator(CancellationToken.None);
    }

    public StatementMemory Memory => _run.Memory;

    /// <summary>The query has ended with an error, so the rows that are left are not known.</summary>
    public bool HasFailed { get; private set; }

    /// <returns>Null: there are no more rows.</returns>
    public async ValueTask<List<SqlValue[]>?> ReadAsync(CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (_held is not null)
            return _held.Read(ref _heldPosition);
        HasFailed = true;
        bool hasMore;
        await using (cancellationToken.UnsafeRegister(static stop => ((CancellationTokenSource)stop!).Cancel(), _stop).ConfigureAwait(false))
            hasMore = await _batches.MoveNextAsync().ConfigureAwait(false);
        _stop.Token.ThrowIfCancellationRequested();
        HasFailed = false;
        return hasMore ? _batches.Current : null;
    }

    /// <summary>Runs the query to its end now, since what it reads from will not stay. What exceeds <c>work_mem</c> waits in a
    /// file.</summary>
    /// <exception cref="SqlException">The query has failed.</exception>
    public async ValueTask HoldAsync(CancellationToken cancellationToken)
    {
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
