using System.Text.Json.Serialization;

namespace ShardForge.Sql.Session.Locks;

/// <summary>What a session asks of a node for the strong lock that it wants. The numbers are on the wire.</summary>
internal enum StrongLockStep
{
    /// <summary>Reserve the lock if nothing is in its way. The session has the lock once every node has reserved it.</summary>
    Claim = 0,

    /// <summary>Give up any reservation, stay in the queue, and answer when nothing is in the way or after a while.</summary>
    Wait = 1,

    /// <summary>Answer when the weak locks that were held at the first request are gone. Nobody queues behind this.</summary>
    Watch = 2,
}

/// <summary>A strong lock that a session is waiting for. <paramref name="Ticket"/> is a timestamp of the oracle, which gives every node the
/// same order of such requests. <paramref name="HeldModes"/> has the bits of what the session holds on the same target.</summary>
internal sealed record StrongLockWish(TableLock Lock, ulong Ticket, int HeldModes, StrongLockStep Step, bool IsPromoted = false);

/// <summary>All strong locks of one session, as it tells them to every node (R63).</summary>
/// <remarks>Each message has the whole state and a rising <paramref name="Version"/>, so it may be lost, repeated or overtaken.</remarks>
internal sealed record StrongLockMessage(ulong SessionHigh, ulong SessionLow, int ProcessId, long Version, TableLock[] Held,
    StrongLockWish? Wish)
{
    [JsonIgnore]
    public OperationId Session => new(SessionHigh, SessionLow);
}

/// <summary>A request of <see cref="Network.PeerService.TableLocks"/>. Without a message it asks for the node's <see cref="LockReport"/>.
/// </summary>
internal sealed record LockRequest(StrongLockMessage? Message);

[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault)]
[JsonSerializable(typeof(LockRequest))]
[JsonSerializable(typeof(LockReport))]
internal sealed partial class LockJson : JsonSerializerContext;
