namespace ShardForge.Network;

/// <summary>The dialled peer does not speak the kind of TLS that was tried. A new connection may try the next kind.</summary>
internal sealed class PeerWithoutTlsException(Exception inner)
    : IOException("It does not answer with TLS, so it is no node, or one of a version before 0.7, which cannot run beside this one.", inner);
