namespace ShardForge.Sql;

/// <summary>A notification that a committed transaction on any node has sent with <c>NOTIFY</c> or <c>pg_notify</c>.</summary>
public sealed class ShardForgeNotification
{
    internal ShardForgeNotification(int processId, string channel, string payload) =>
        (ProcessId, Channel, Payload) = (processId, channel, payload);

    /// <summary>The process id of the sending session, as returned by <c>pg_backend_pid()</c>.</summary>
    public int ProcessId { get; }

    /// <summary>The name of the channel, as given to <c>LISTEN</c>.</summary>
    public string Channel { get; }

    /// <summary>The payload, which is shorter than 8,000 bytes in UTF-8, and empty if the sender gave none.</summary>
    public string Payload { get; }
}
