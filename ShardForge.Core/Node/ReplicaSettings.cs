using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Replication.Splits;

namespace ShardForge.Node;

/// <summary>Builds the options with which a shard replica is opened on this node.</summary>
internal sealed class ReplicaSettings(NodeCore core, HostingSignal signal)
{
    /// <summary>
    /// One shard's pending proposals may use at most one part in this many of the process's memory, because each is copied several times.
    /// </summary>
    private const int ProposalsMemoryShare = 8;

    /// <param name="replica">The replica.</param>
    /// <param name="generation">The number of the replica's current engine directory.</param>
    /// <param name="descriptor">The replica's shard and initial slots.</param>
    /// <param name="settings">The cluster's settings.</param>
    /// <param name="children">Creates the child replicas when the shard is split.</param>
    public ShardReplicaOptions Of(
        ReplicaId replica, long generation, ReplicaDescriptor descriptor, ClusterSettings settings, IChildHost children) => new()
        {
            Shard = descriptor.Shard,
            Replica = replica,
            NodeId = core.NodeId,
            Directory = core.Disks.PathOf(replica),
            TemporaryDirectory = (core.Disks.Find(replica) ?? core.Disks.Home).TemporaryDirectory,
            Generation = generation,
            StorageEngine = core.Config.StorageEngine,
            Resources = core.Resources,
            FileSystem = core.Location.Files,
            PartitionRule = settings.PartitionRule,
            Slots = descriptor.Slots,
            Epoch = descriptor.Epoch,
            Timestamps = core.Metadata.Timestamps,
            Limits = core.Config.Limits with { ProposalBytesMax = ProposalBytesMax() },
            TimeProvider = core.Config.TimeProvider,
            LoggerFactory = core.Loggers,
            Instruments = core.Instruments,
            Horizon = settings.Horizon,
            Disk = new ReplicaDisk(core, core.Disks.Find(replica) ?? core.Disks.Home),
            DiskIsFull = (core.Disks.Find(replica) ?? core.Disks.Home).ReportFull,
            Stopped = signal.Wake,
            Damaged = error => OnDamaged(descriptor.Shard, error),
            Children = children,
        };

    private void OnDamaged(ShardId shard, Exception error)
    {
        core.Logger.LogCorrupt(core.NodeId, $"the replica of shard {shard}", error);
        signal.Wake();
    }

    private long ProposalBytesMax() =>
        Math.Min(core.Config.Limits.ProposalBytesMax, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes / ProposalsMemoryShare);
}
