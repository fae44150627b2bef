using System.Buffers.Binary;
using DotNext.Net.Cluster;

namespace ShardForge.Consensus.OnDotNext;

/// <summary>Converts between replica ids and DotNext member ids, which hold the number in their first 8 bytes, followed by zeros.</summary>
internal static class DotNextMemberId
{
    public static ClusterMemberId FromReplica(ReplicaId replica)
    {
        Span<byte> bytes = stackalloc byte[ClusterMemberId.Size];
        bytes.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, replica.Value);
        return new ClusterMemberId(bytes);
    }

    public static ReplicaId ToReplica(in ClusterMemberId id)
    {
        Span<byte> bytes = stackalloc byte[ClusterMemberId.Size];
        id.Format(bytes);
        return new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(bytes));
    }
}
