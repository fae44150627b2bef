namespace ShardForge.Common;

/// <summary>Who has caused an event of the audit log. What does not apply is empty.</summary>
/// <param name="Client">An IP address with its port, or a description such as <see cref="InProcess"/>.</param>
internal sealed record AuditActor(string Client)
{
    public const string InProcess = "in process";

    /// <summary>The application in the node's process, or the node itself.</summary>
    public static AuditActor Process { get; } = new(InProcess);

    /// <summary>The role that has logged in, or an administrator's certificate or operating system user.</summary>
    public string Login { get; init; } = "";

    /// <summary>The current role, or the person whom a program names.</summary>
    public string Role { get; init; } = "";

    public string Database { get; init; } = "";

    public int ProcessId { get; init; }
}
