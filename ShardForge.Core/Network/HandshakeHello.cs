using System.Net;

namespace ShardForge.Network;

/// <summary>The identity that a node presents in the handshake.</summary>
internal sealed record HandshakeHello
{
    /// <summary>The maximum length of a name or id, in UTF-8 bytes.</summary>
    public const int NameBytesMax = 255;

    /// <summary>So many earlier runs fit into a handshake beside the longest names.</summary>
    public const int EarlierRunsMax = 32;

    /// <summary>The cluster's id, or empty if the node does not belong to a formed cluster yet.</summary>
    public Guid ClusterId { get; init; }

    public required string ClusterName { get; init; }

    public required string NodeId { get; init; }

    /// <summary>Random id of the data directory (R38).</summary>
    public Guid InstanceId { get; init; }

    /// <summary>The number of times that the data directory has been opened (R38).</summary>
    public ulong OpenCounter { get; init; }

    /// <summary>
    /// A random id for this run of the node, which distinguishes copies of a directory that have the same open counter (R38).
    /// </summary>
    public ulong Run { get; init; }

    /// <summary>The end position of the node log, which only increases during the life of a directory (R38).</summary>
    public ulong LogEnd { get; init; }

    /// <summary>
    /// The end of the node log when this run began. A stale copy shows its missing tail here, however much it has written since (R38).
    /// </summary>
    public ulong LogEndAtStart { get; init; }

    /// <summary>The directory's last runs, from the oldest on. They show a copy that has been restarted since (R38).</summary>
    public IReadOnlyList<DirectoryRun> EarlierRuns { get; init; } = [];

    /// <summary>Highest cluster feature level that the node knows (R42).</summary>
    public uint FeatureLevel { get; init; }

    public PeerRole Role { get; init; } = PeerRole.Peer;

    /// <summary>The purpose of the connection, which the network sets on the connecting side.</summary>
    public HandshakePurpose Purpose { get; init; } = HandshakePurpose.Link;

    /// <summary>The address at which peers reach the node, or null if it does not listen.</summary>
    public EndPoint? AdvertisedEndPoint { get; init; }
}

/// <summary>A run of a data directory, and the end that its log is known to have reached in that run.</summary>
internal sealed record DirectoryRun(Guid InstanceId, ulong OpenCounter, ulong Run, ulong LogEnd);

internal enum PeerRole : byte
{
    Peer = 1,

    /// <summary>A client node. It has no listener, so its links carry requests in both directions.</summary>
    Client = 2,
}

internal enum HandshakePurpose : byte
{
    /// <summary>A long-lived link, started by <c>PeerNetwork.SetAddress</c>.</summary>
    Link = 1,

    /// <summary>A single request to an address, whose node the caller may not know.</summary>
    Call = 2,

    /// <summary>A probe, which only exchanges the hellos.</summary>
    Probe = 3,

    /// <summary>
    /// An administration tool, authenticated by an administrator's TLS certificate. After the handshake it uses its own messages instead of
    /// frames.
    /// </summary>
    Admin = 4,
}

/// <summary>
/// Decides which peers this node accepts. Called for incoming and outgoing connections, on any thread, and must return quickly.
/// </summary>
internal interface IHandshakePolicy
{
    /// <summary>Checks a peer's hello, whose magic number, checksum and version are already validated.</summary>
    /// <param name="remote">The peer's hello. Its <see cref="HandshakeHello.Purpose"/> is that of the connection.</param>
    /// <param name="direction">Which side connected.</param>
    HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction);
}

/// <summary>A policy's decision: acceptance, or a refusal with a reason that is sent to the peer.</summary>
internal readonly record struct HandshakeVerdict(RefusalCode Code, string Text)
{
    public static HandshakeVerdict Accept => default;

    public bool IsAccepted => Code == RefusalCode.None;

    public static HandshakeVerdict Refuse(RefusalCode code, string text) => new(code, text);
}
