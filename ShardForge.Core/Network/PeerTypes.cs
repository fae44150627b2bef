using System.Net;

namespace ShardForge.Network;

/// <summary>The service that a request is addressed to. The numeric values are sent on the wire and must never be reused.</summary>
internal enum PeerService : ushort
{
    None = 0,

    /// <summary>Messages of Raft groups.</summary>
    Raft = 1,

    /// <summary>Snapshots of replicas.</summary>
    Snapshot = 2,

    /// <summary>Reads and writes of shards.</summary>
    Shard = 3,

    /// <summary>The metadata group: the shard map, the timestamp oracle and the topology.</summary>
    Metadata = 4,

    /// <summary>Forming or joining a cluster. The sender may not be a member yet.</summary>
    Formation = 5,

    /// <summary>Cross-shard transactions.</summary>
    Transaction = 6,

    /// <summary>A node's status, requested by the node that builds a cluster overview.</summary>
    Admin = 7,

    // Version 0.2 used the number 8.

    /// <summary>Listing and signalling the SQL clients connected to a node.</summary>
    SqlClients = 9,

    /// <summary>Invalidates a node's cached values of a sequence after the sequence was set.</summary>
    Sequences = 10,

    /// <summary>A session's strong table locks, and requests for a node's part of the wait-for graph.</summary>
    TableLocks = 11,

    /// <summary>A shard's new leader asks for the row locks that the transactions of a node hold.</summary>
    RowLocks = 12,

    /// <summary>An advisory lock was granted to a session that waits for it.</summary>
    AdvisoryGrants = 13,

    /// <summary>The next values of a sequence, and a node's position in its cached block.</summary>
    SequenceNumbers = 14,

    /// <summary>A read barrier for all shards that a node leads.</summary>
    ReadBarrier = 15,

    /// <summary>Revokes a node's lease on the catalog version.</summary>
    CatalogLease = 16,

    /// <summary>Requests and revokes read leases on tables.</summary>
    TableLeases = 17,

    /// <summary>A node's statement statistics, slow statements, table sizes and events.</summary>
    SqlMonitor = 20,

    /// <summary>A copy or a hash of a replica's state, for rebuilding and comparing replicas.</summary>
    ReplicaReads = 26,

    /// <summary>A question about locks that every node has to answer, sent directly or through a third node.</summary>
    RollCall = 41,

    /// <summary>A request that a storage node passes on to a client node.</summary>
    Relay = 42,

    /// <summary>The arrival and departure of client nodes.</summary>
    ClientNodes = 43,

    // Version 0.7 relays sessions with the number 50. It runs a session itself if the answer is that there is no such service.

    /// <summary>The end of a node's log, which its peers remember.</summary>
    LogEnds = 51,

    /// <summary>How far a node's stop has come.</summary>
    StopPhases = 52,

    /// <summary>The version of a node's ICU library.</summary>
    IcuVersion = 53,
}

/// <summary>
/// The send priority on a link, most urgent first. Less urgent traffic still gets an occasional frame, so it cannot starve.
/// </summary>
internal enum PeerPriority : byte
{
    Control = 0,
    Raft = 1,
    Request = 2,
    Bulk = 3,
}

/// <summary>Why a peer did not answer.</summary>
internal enum PeerFailure
{
    /// <summary>No address of that node is known.</summary>
    UnknownNode,

    /// <summary>There is no link at the moment.</summary>
    NotConnected,

    /// <summary>One of the two sides refused the other in the handshake; the inner error is a <see cref="PeerRefusedException"/>.</summary>
    Refused,

    /// <summary>The link broke.</summary>
    LinkLost,

    /// <summary>No answer within the time limit.</summary>
    TimedOut,

    /// <summary>The peer has no handler for the service.</summary>
    NoHandler,

    /// <summary>The peer's handler threw an exception, whose text is in the error's message.</summary>
    HandlerFailed,

    /// <summary>This node's network was disposed or killed.</summary>
    Stopped,
}

/// <summary>A request got no reply from its peer. The error is transient only if the request was certainly not sent.</summary>
internal sealed class PeerUnavailableException(PeerFailure failure, bool mayHaveLeft, string message, Exception? innerException = null)
    : ShardForgeException(message, isTransient: !mayHaveLeft, innerException)
{
    public PeerFailure Failure { get; } = failure;

    /// <summary>False if the peer's handler has not seen the request and never will. True if the outcome is unknown.</summary>
    public bool MayHaveBeenSent { get; } = mayHaveLeft;
}

/// <summary>One side refused the connection. The properties say which side and why.</summary>
internal sealed class PeerRefusedException(RefusalCode code, RefusedBy refusedBy, string text, string message, string? nodeId = null)
    : ShardForgeException(message, isTransient: false)
{
    /// <summary>The peer's node id, or null if the handshake did not get that far.</summary>
    public string? NodeId { get; } = nodeId;

    public RefusalCode Code { get; } = code;

    public RefusedBy RefusedBy { get; } = refusedBy;

    /// <summary>The reason given by the refusing side.</summary>
    public string Text { get; } = text;
}

internal enum RefusedBy
{
    ThisNode,
    Peer,
}

/// <summary>
/// The reason why a connection was refused or closed. The numeric values are sent on the wire and must never be reused. An unknown value is
/// passed on unchanged.
/// </summary>
internal enum RefusalCode : ushort
{
    None = 0,

    /// <summary>The first bytes were not a peer handshake.</summary>
    NotAPeer = 1,

    /// <summary>The two sides have no protocol version in common.</summary>
    ProtocolVersion = 2,

    /// <summary>The cluster id or name differs.</summary>
    WrongCluster = 3,

    /// <summary>The node is not a member of the cluster.</summary>
    UnknownNode = 4,

    /// <summary>Another node answers at that address.</summary>
    WrongNode = 5,

    /// <summary>Two different data directories claim the same node id (R38).</summary>
    InstanceConflict = 6,

    /// <summary>The node runs on a stale copy of its data directory (R38).</summary>
    StaleCopy = 7,

    /// <summary>One side does not support the cluster's feature level (R42).</summary>
    FeatureLevel = 8,

    /// <summary>Too many connections.</summary>
    TooManyConnections = 9,

    /// <summary>The role or purpose is unknown or not allowed.</summary>
    NotAllowed = 10,

    /// <summary>The node was removed from the cluster.</summary>
    NodeRemoved = 11,

    /// <summary>Authentication failed: the TLS handshake failed, a certificate is not trusted, or the cluster secrets differ.</summary>
    NotTrusted = 12,

    /// <summary>A frame's checksum or structure is wrong.</summary>
    Corruption = 32,

    /// <summary>A frame of a version or kind that is not known here (R42).</summary>
    UnknownFrame = 33,

    /// <summary>A frame is missing in the sequence (R22).</summary>
    SequenceGap = 34,

    /// <summary>The peer is not reading its replies.</summary>
    NotReading = 35,

    /// <summary>The node is shutting down or no longer needs the connection. This is not an error.</summary>
    Closing = 36,

    /// <summary>No valid frame arrived within the silence timeout.</summary>
    Silent = 37,
}

/// <summary>A refused handshake or protocol violation, as reported to event handlers.</summary>
/// <param name="NodeId">The peer's node id, or null if the handshake did not get that far.</param>
/// <param name="Remote">The peer's address, if the transport knows it.</param>
/// <param name="Error">Who refused, and why.</param>
internal readonly record struct PeerRefusal(string? NodeId, EndPoint? Remote, PeerRefusedException Error);
