namespace ShardForge.Admin;

/// <summary>A node's answer about a purge. It is sent as JSON, so fields may be added.</summary>
/// <param name="StartedAt">The timestamp that identifies the latest purge that the node knows.</param>
/// <param name="Status">The node's progress.</param>
/// <param name="Obstacles">What the node is waiting for, and its snapshots that others are waiting for.</param>
internal sealed record PurgeReport(ulong StartedAt, NodePurgeStatus Status, IReadOnlyList<string> Obstacles);
