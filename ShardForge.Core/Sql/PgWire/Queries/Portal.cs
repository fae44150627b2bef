using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>A portal: a prepared statement with bound parameter values, either ready to run or suspended between rows.</summary>
internal sealed class Portal(PreparedStatement query, StatementParameter[] parameters, FormatCodes formats) : IAsyncDisposable
{
    [SuppressMessage("Usage", "CA2213", Justification = "It has no timer, and a cancellation may arrive while the portal is closed.")]
    private CancellationTokenSource? _stop;

    public PreparedStatement Query { get; } = query;

    public StatementParameter[] Parameters { get; } = parameters;

    public FormatCodes Formats { get; } = formats;

    /// <summary>The running statement, or null before the first Execute.</summary>
    public ScriptRun? Script { get; private set; }

    public StatementResult? Result { get; private set; }

    /// <summary>The result rows, or null if the statement has not started or returns no rows.</summary>
    public ResultCursor? Cursor { get; private set; }

    public bool IsDone { get; set; }

    /// <summary>Counts the session's Bind messages, from 1.</summary>
    public long Number { get; set; }

    /// <summary>Whether the transaction has ended, or was rolled back to a savepoint that is older than the portal.</summary>
    public bool HasEnded { get; set; }

    public bool IsRunning { get; set; }

    /// <summary>Whether the last Execute or MOVE has not succeeded. A rollback to a later savepoint keeps such a portal.</summary>
    public bool HasFailed { get; set; }

    /// <summary>Begins an Execute or a MOVE. It counts as failed until the caller says otherwise.</summary>
    /// <exception cref="SqlException">55000: the portal has failed, is running, or has completed a statement without rows.</exception>
    public void Enter(string name)
    {
        if (HasFailed || (IsDone && Cursor is null))
            throw new SqlException(SqlState.NotInRequiredState, $"portal \"{name}\" cannot be run");
        HasFailed = IsRunning = true;
    }

    /// <summary>Lets an Execute or MOVE cancel a portal that may be suspended, which outlives other statements' cancellations.</summary>
    public CancellationTokenRegistration Follow(bool maySuspend, CancellationToken cancellationToken)
    {
        if (maySuspend && Script is null)
            _stop = new CancellationTokenSource();
        return _stop is null ? default : cancellationToken.UnsafeRegister(static stop => ((CancellationTokenSource)stop!).Cancel(), _stop);
    }

    public ScriptRun Begin(
        SqlSession session, bool isFirstOfBatch, bool isLastOfBatch, bool maySuspend, CancellationToken cancellationToken)
    {
        Script = session.Start(Query.Text, Parameters, isFirstOfBatch, isLastOfBatch, _stop?.Token ?? cancellationToken);
        Script.MaySuspend = maySuspend;
        Script.PreparedDescription = Query.IsPlanned ? Query.Description : null;
        return Script;
    }

    public void Open(StatementResult result)
    {
        Script!.PreparedDescription?.RequireSame(result.HasRows ? result.Columns : []);
        Result = result;
        if (!result.HasRows)
            return;
        Formats.CheckResult(result.Columns.Count);
        Cursor = new ResultCursor(result, Formats);
    }

    public ValueTask DisposeAsync()
    {
        if (Cursor is not null)
            return CloseAsync(Cursor);
        Script?.Dispose();
        return default;
    }

    private async ValueTask CloseAsync(ResultCursor cursor)
    {
        await cursor.DisposeAsync().ConfigureAwait(false);
        Script?.Dispose();
    }
}
