namespace ShardForge.Consensus.Messages;

/// <summary>
/// A replica on another node gave no usable response, because its node, the link or the replica is unavailable, or because it refused.
/// </summary>
internal sealed class ReplicaUnavailableException(string message, Exception? cause = null) : Exception(message, cause);
