using System.Text.Json.Serialization;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Transactions.Ids;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The step of strong lock acquisition that a session asks a node to perform. The numbers are sent between nodes.</summary>
internal enum StrongLockStep
{
    /// <summary>Reserve the lock if nothing conflicts with it. The session holds the lock once every node has reserved it.</summary>
    Claim = 0,

    /// <summary>Give up any reservation, stay in the queue, and answer when nothing conflicts or after the poll interval.</summary>
    Wait = 1,

    /// <summary>Answer when the weak locks that were held at the first request are released. This step blocks no other session.</summary>
    Watch = 2,
}

/// <summary>
/// A session's request for a strong lock. <paramref name="Ticket"/> is a timestamp from the oracle, so that all nodes order the requests
/// alike. <paramref name="HeldModes"/> is a bit mask of the modes that the session holds on the same target.
/// </summary>
internal sealed record StrongLockRequest(TableLock Lock, ulong Ticket, int HeldModes, StrongLockStep Step, bool IsPromoted = false)
{
    /// <summary>Whether the session gives up, instead of waiting, if the lock is not available.</summary>
    public bool IsNoWait { get; init; }
}

/// <summary>What a node answers to a request for a strong lock. The numbers are sent between nodes.</summary>
internal enum StrongLockAnswer : byte
{
    Refused = 0,
    Free = 1,

    /// <summary>A NOWAIT request conflicts only with other requests that may still give way, so it has to ask again.</summary>
    Contended = 2,

    /// <summary>The message leaves out locks that the node does not know, so it has to be sent again in full.</summary>
    Incomplete = 3,

    /// <summary>The metadata group did not say which nodes have to be asked. No node sends this.</summary>
    Unavailable = 4,
}

/// <summary>The held and requested strong locks of one session, as broadcast to every node (R63).</summary>
/// <remarks>
/// Each message has the full state and an increasing <paramref name="Version"/>, so it may be lost, repeated or reordered. A request
/// of a session with many locks may leave out those that it has sent before, so that n locks do not cost n squared.
/// </remarks>
internal sealed record StrongLockMessage(ulong SessionHigh, ulong SessionLow, int ProcessId, long Version, TableLock[] Held,
    StrongLockRequest? Pending)
{
    /// <summary>The number of locks that are left out before <see cref="Held"/>.</summary>
    public int OmittedCount { get; init; }

    /// <summary>A number that stays the same while the session only adds locks.</summary>
    public long Series { get; init; }

    /// <summary>The number of the lock lease under which the locks are held (R103), or zero below feature level 5.</summary>
    public ulong Lease { get; init; }

    [JsonIgnore]
    public bool IsEmpty => Held.Length == 0 && Pending is null;

    [JsonIgnore]
    public OperationId Session => new(SessionHigh, SessionLow);
}

/// <summary>A request of <see cref="Network.PeerService.TableLocks"/>.</summary>
/// <remarks>Without a message it asks for the node's <see cref="LockReport"/>, or for a whole <see cref="ClusterLockReport"/>,
/// or for the <see cref="WritersReport"/> at a timestamp, or for the claims that conflict with the rows of a transaction.</remarks>
internal sealed record LockRequest(
    StrongLockMessage? Message, bool AsksForAllNodes = false, ulong WritersAt = 0, ExclusionProbe[]? Probes = null, Guid Asker = default)
{
    /// <summary>Whether the request is for the strong locks of the node's own sessions.</summary>
    public bool AsksForStrongLocks { get; init; }
}

[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault)]
[JsonSerializable(typeof(LockRequest))]
[JsonSerializable(typeof(LockReport))]
[JsonSerializable(typeof(StrongLockMessage[]), TypeInfoPropertyName = "StrongLocks")]
[JsonSerializable(typeof(WritersReport))]
[JsonSerializable(typeof(byte[][][]), TypeInfoPropertyName = "ClaimKeys")]
[JsonSerializable(typeof(ClusterLockReport))]
internal sealed partial class LockJson : JsonSerializerContext;
