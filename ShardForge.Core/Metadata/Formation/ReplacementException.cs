namespace ShardForge.Metadata.Formation;

/// <summary>
/// Signals that the cluster knows an empty node's id with another data directory, so that the node can only join as a replacement (R38).
/// The exception is handled inside the metadata layer.
/// </summary>
internal sealed class ReplacementException(string message) : Exception(message);
