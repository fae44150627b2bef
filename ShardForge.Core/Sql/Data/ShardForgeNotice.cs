namespace ShardForge.Sql;

/// <summary>A message from a statement that is no error, such as that of <c>RAISE NOTICE</c>.</summary>
public sealed class ShardForgeNotice
{
    internal ShardForgeNotice(string severity, string sqlState, string message) =>
        (Severity, SqlState, Message) = (severity, sqlState, message);

    /// <summary><c>DEBUG</c>, <c>LOG</c>, <c>INFO</c>, <c>NOTICE</c> or <c>WARNING</c>.</summary>
    public string Severity { get; }

    /// <summary>PostgreSQL's five characters for the condition; <c>00000</c> if there is none.</summary>
    public string SqlState { get; }

    /// <summary>The text, without severity and code.</summary>
    public string Message { get; }
}
