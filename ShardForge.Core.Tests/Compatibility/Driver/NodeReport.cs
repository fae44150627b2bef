namespace ShardForge.Tests.Compatibility;

/// <summary>A node's view of itself and its cluster.</summary>
/// <param name="IsReady">Whether every shard has a leader that the node can reach.</param>
/// <param name="Led">The number of shards that the node leads.</param>
/// <param name="Held">The number of shards of which the node has a replica.</param>
/// <param name="Shards">The number of shards in the cluster.</param>
/// <param name="Connected">The number of connected members, including the node itself.</param>
/// <param name="Snapshots">The number of Raft snapshots that the node has installed since it started.</param>
/// <param name="Problems">The problems in the node's status.</param>
/// <param name="FeatureLevel">The cluster's feature level.</param>
internal sealed record NodeReport(
    bool IsReady, int Led, int Held, int Shards, int Connected, int Snapshots, IReadOnlyList<string> Problems, int FeatureLevel);
