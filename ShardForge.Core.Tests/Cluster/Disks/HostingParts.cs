using System.Runtime.CompilerServices;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Node;
using ShardForge.Node.Repair;
using ShardForge.Replication;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>Gives a test the parts of a node that create, copy and delete replicas.</summary>
internal static class HostingParts
{
    public static ReplicaHosting Hosting(this ShardForgeCluster node) => HostingOf(node.Node);

    public static IReplicaLog LogOf(this ShardForgeCluster node, ReplicaId replica) =>
        node.Core().Directory.Log.Replicas.Single(log => log.Replica == replica);

    /// <summary>Tells the node of a state that is newer than any of its metadata group.</summary>
    public static void Learn(this ShardForgeCluster node, ClusterState state) =>
        Publish(node.Node.Metadata, state with { Version = node.Node.ClusterState.Version + 1_000 });

    /// <summary>Gives an open replica new files in the data directory, which are copied from a node.</summary>
    public static Task CopyAsync(this ShardForgeCluster node, ShardReplica replica, string source)
    {
        ReplicaCopier copier = new(node.Core(), node.OpenReplicas(), node.Hosting(), node.Node.Folders, node.Node.Repair.Reads,
            _ => replica.Options with { Generation = 1 });
        return node.Core().Tasks.RunAsync("copy", detail: null, replica.Shard.Value, async job =>
        {
            await copier.RunAsync(node.LogOf(replica.Replica), source, node.Node.Disks.Home, job);
            return true;
        });
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_hosting")]
    private static extern ref ReplicaHosting HostingOf(NodeRuntime node);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern void Publish(MetadataService service, ClusterState state);
}
