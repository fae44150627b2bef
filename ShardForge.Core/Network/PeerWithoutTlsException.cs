namespace ShardForge.Network;

/// <summary>The dialled peer does not speak TLS, and this node's settings allow a new connection without it.</summary>
internal sealed class PeerWithoutTlsException(Exception inner) : IOException("The peer has no PeerTls.", inner);
