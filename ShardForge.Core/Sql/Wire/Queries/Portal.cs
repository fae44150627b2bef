using ShardForge.Sql.Session;

namespace ShardForge.Sql.Wire.Queries;

/// <summary>A statement with its values, ready to run or half-way through its rows.</summary>
internal sealed class Portal(PreparedStatement query, StatementParameter[] parameters, FormatCodes formats) : IAsyncDisposable
{
    public PreparedStatement Query { get; } = query;

    public StatementParameter[] Parameters { get; } = parameters;

    public FormatCodes Formats { get; } = formats;

    /// <summary>Null: it has not begun.</summary>
    public ScriptRun? Script { get; private set; }

    public StatementResult? Result { get; private set; }

    /// <summary>Null: it has no rows, or not begun.</summary>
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
