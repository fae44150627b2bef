namespace ShardForge.Sql;

/// <summary>A notice or warning from a statement, for example from <c>RAISE NOTICE</c>.</summary>
public sealed class ShardForgeNotice
{
    internal ShardForgeNotice(string severity, string sqlState, string message) =>
        (Severity, SqlState, Message) = (severity, sqlState, message);

    /// <summary>The severity: <c>DEBUG</c>, <c>LOG</c>, <c>INFO</c>, <c>NOTICE</c> or <c>WARNING</c>.</summary>
    public string Severity { get; }

    /// <summary>The five-character SQLSTATE code, or <c>00000</c> if the notice has no specific code.</summary>
    public string SqlState { get; }

    /// <summary>The message text, without the severity and code.</summary>
    public string Message { get; }

    /// <summary>A secondary message with more detail, or null if there is none.</summary>
    public string? Detail { get; internal init; }

    /// <summary>A suggestion of what to do, or null if there is none.</summary>
    public string? Hint { get; internal init; }
}
