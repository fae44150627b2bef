namespace ShardForge.Sql;

/// <summary>What a committed transaction has sent by <c>NOTIFY</c> or <c>pg_notify</c>, on any node.</summary>
public sealed class ShardForgeNotification
{
    internal ShardForgeNotification(int processId, string channel, string payload) =>
        (ProcessId, Channel, Payload) = (processId, channel, payload);

    /// <summary><c>pg_backend_pid()</c> of the sender.</summary>
    public int ProcessId { get; }

    /// <summary>The name given to <c>LISTEN</c>.</summary>
    public string Channel { get; }

    /// <summary>Empty if the sender gave none; less than 8,000 bytes in UTF-8.</summary>
    public string Payload { get; }
}
