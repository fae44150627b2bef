using System.Runtime.CompilerServices;
using ShardForge.Node;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>Opens a single node, and gives a test what it needs to run a background step of that node by itself.</summary>
internal static class NodeParts
{
    public static ShardForgeConfig Config { get; } = new()
    {
        DataDirectory = "/data",
        ShardCount = 1,
        OperationTimeout = HealthWaits.Patience,
        ScrubBytesPerSecond = null,
        LocalAdministration = false,
    };

    /// <summary>Opens a node whose own rounds of cold storage never come.</summary>
    public static Task<ShardForgeCluster> OpenAsync(FaultyFileSystem files, ShardForgeConfig config, long reserveBytes = 0) =>
        ShardForgeCluster.OpenAsync(config, new NodeEnvironment
        {
            FileSystem = files,
            LogSegmentBytes = 128 * 1024,
            DiskReserveBytes = reserveBytes,
            ColdRound = TimeSpan.FromDays(1),
        }, CancellationToken.None);

    public static NodeCore Core(this ShardForgeCluster node) => CoreOf(node.Node);

    public static OpenReplicas OpenReplicas(this ShardForgeCluster node) => ReplicasOf(node.Node);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_core")]
    private static extern ref NodeCore CoreOf(NodeRuntime node);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_replicas")]
    private static extern ref OpenReplicas ReplicasOf(NodeRuntime node);
}
