using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>A portal: a prepared statement with bound parameter values, either ready to run or suspended between rows.</summary>
internal sealed class Portal(PreparedStatement query, StatementParameter[] parameters, FormatCodes formats) : IAsyncDisposable
{
    public PreparedStatement Query { get; } = query;

    public StatementParameter[] Parameters { get; } = parameters;

    public FormatCodes Formats { get; } = formats;

    /// <summary>The running statement, or null before the first Execute.</summary>
    public ScriptRun? Script { get; private set; }

    public StatementResult? Result { get; private set; }

    /// <summary>The result rows, or null if the statement has not started or returns no rows.</summary>
    public ResultCursor? Cursor { get; private set; }

    public bool IsDone { get; set; }

    public void Begin(ScriptRun script) => Script = script;

    public void Open(StatementResult result)
    {
        Result = result;
        if (result.HasRows)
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
