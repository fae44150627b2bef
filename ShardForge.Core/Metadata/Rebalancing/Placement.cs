using ShardForge.Consensus;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Computes the initial placement of replicas when a cluster is formed, as a pure function of node ids and settings.</summary>
/// <remarks>
/// Replicas are assigned to nodes round-robin, shard after shard. No node gets two replicas of one shard, and the nodes' counts differ by
/// at most one. A shard's preferred leader is the replica whose node leads the fewest shards so far. The metadata group has min(5, nodes)
/// replicas, rounded down to an odd number (R41), on the nodes with the lowest ids.
/// </remarks>
internal static class Placement
{
    /// <summary>The most replicas of the metadata group (R41).</summary>
    private const int MetadataReplicasMax = 5;

    public const int DefaultReplicationFactor = 3;

    /// <summary>The epoch of every group at formation.</summary>
    public static Epoch FirstEpoch { get; } = new(1);

    /// <summary>
    /// The number of metadata replicas for a cluster size. The number is odd, because one more would tolerate no more failures.
    /// </summary>
    public static int MetadataReplicaCount(int nodeCount)
    {
        int count = Math.Min(MetadataReplicasMax, nodeCount);
        return count % 2 == 0 ? count - 1 : count;
    }

    /// <summary>The replication factor of one shard. All SQL needs the catalog's, so it gets that of the metadata group (R272).</summary>
    /// <param name="slots">The shard's slots.</param>
    /// <param name="factor">The cluster's replication factor. One below the default asks for no fault tolerance, and is kept.</param>
    /// <param name="hostCount">The number of nodes that may hold replicas of shards.</param>
    public static int FactorOf(SlotRange slots, int factor, int hostCount) =>
        slots.Contains(Slot.OfCatalog) && factor >= DefaultReplicationFactor ? Math.Max(factor, MetadataReplicaCount(hostCount)) : factor;

    /// <param name="nodeIds">The distinct node ids, in ordinal order.</param>
    /// <param name="shardCount">The number of shards, at least 1.</param>
    /// <param name="factorOf">Returns the number of replicas of a shard with these slots, from 1 to the number of nodes.</param>
    public static PlacementPlan Place(IReadOnlyList<string> nodeIds, int shardCount, Func<SlotRange, int> factorOf)
    {
        Invariant.Require(shardCount is >= 1 and <= Slot.Count);

        ulong nextReplicaId = 1;
        RaftMember[] metadata = new RaftMember[MetadataReplicaCount(nodeIds.Count)];
        for (int i = 0; i < metadata.Length; i++)
            metadata[i] = new(new ReplicaId(nextReplicaId++), nodeIds[i]);

        int[] leaders = new int[nodeIds.Count];
        int position = 0;
        ShardInfo[] shards = new ShardInfo[shardCount];
        for (int i = 0; i < shardCount; i++)
        {
            RaftMember[] replicas = new RaftMember[factorOf(SlotRange.Part(i, shardCount))];
            Invariant.Require(replicas.Length >= 1 && replicas.Length <= nodeIds.Count);
            int leader = 0, leaderNode = -1;
            for (int j = 0; j < replicas.Length; j++, position = (position + 1) % nodeIds.Count)
            {
                replicas[j] = new(new ReplicaId(nextReplicaId++), nodeIds[position]);
                if (leaderNode < 0 || leaders[position] < leaders[leaderNode])
                {
                    leader = j;
                    leaderNode = position;
                }
            }

            leaders[leaderNode]++;
            shards[i] = new()
            {
                Shard = new ShardId(i + 1),
                Slots = SlotRange.Part(i, shardCount),
                Group = new() { Epoch = FirstEpoch, Replicas = replicas },
                PreferredLeader = replicas[leader].Replica,
            };
        }

        return new(new() { Epoch = FirstEpoch, Replicas = metadata }, shards, nextReplicaId);
    }
}

/// <summary>The groups of a new cluster with their replicas.</summary>
internal sealed record PlacementPlan(GroupInfo MetadataGroup, IReadOnlyList<ShardInfo> Shards, ulong NextReplicaId);
