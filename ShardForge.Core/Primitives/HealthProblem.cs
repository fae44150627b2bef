namespace ShardForge;

/// <summary>Something that is wrong with a cluster, and what to do about it.</summary>
public sealed record HealthProblem
{
    /// <summary>The kind of problem, which is one of <see cref="HealthProblemKinds"/>. Later versions may add kinds.</summary>
    public required string Kind { get; init; }

    /// <summary>
    /// <see cref="ClusterHealth.Unhealthy"/> if the reporting node should get no clients, because it can serve none or another node can
    /// do better. Otherwise <see cref="ClusterHealth.Degraded"/>.
    /// </summary>
    public required ClusterHealth Severity { get; init; }

    /// <summary>What is wrong, in whole sentences.</summary>
    public required string Text { get; init; }

    /// <summary>What to do about it, in whole sentences.</summary>
    public required string Remedy { get; init; }

    /// <summary>The node that has the problem, or null if the problem is not that of one node.</summary>
    public string? Node { get; init; }

    /// <summary>The shards that have the problem, or an empty list if it is not about shards. Shard 0 is the metadata group.</summary>
    public IReadOnlyList<int> Shards
    {
        get => field ?? [];
        init;
    }

    /// <summary>Returns the text followed by the remedy, as in <see cref="ClusterStatus.Problems"/>.</summary>
    public override string ToString() => $"{Text} {Remedy}";

    internal static HealthProblem Degraded(string kind, string? node, string text, string remedy) =>
        new() { Kind = kind, Severity = ClusterHealth.Degraded, Node = node, Text = text, Remedy = remedy };

    internal static HealthProblem Unhealthy(string kind, string? node, string text, string remedy) =>
        new() { Kind = kind, Severity = ClusterHealth.Unhealthy, Node = node, Text = text, Remedy = remedy };
}

/// <summary>The values of <see cref="HealthProblem.Kind"/>.</summary>
public static class HealthProblemKinds
{
    /// <summary>The node has not joined its cluster yet, or the cluster has refused it.</summary>
    public const string NotMember = "not-member";

    /// <summary>A node that <c>StorageNodes</c>, <c>Members</c> or <c>Join</c> names belongs to another cluster.</summary>
    public const string OtherCluster = "other-cluster";

    /// <summary>A node is not connected.</summary>
    public const string NodeGone = "node-gone";

    /// <summary>A node is connected but does not report its health, or no other node can connect to it.</summary>
    public const string NodeSilent = "node-silent";

    /// <summary>Two nodes have no link to each other, although a third reaches both.</summary>
    public const string LinkDown = "link-down";

    /// <summary>A node is drained or is being removed.</summary>
    public const string NodeDraining = "node-draining";

    /// <summary>Shards or the metadata group have no leader.</summary>
    public const string NoLeader = "no-leader";

    /// <summary>Shards have fewer working replicas than they should have.</summary>
    public const string TooFewReplicas = "too-few-replicas";

    /// <summary>A node has started, and the replicas that it is to hold have not caught up yet. It is not ready until then.</summary>
    public const string CatchingUp = "catching-up";

    /// <summary>Replicas are far behind their leaders.</summary>
    public const string ReplicaLagging = "replica-lagging";

    /// <summary>Replicas have missed more than the retained log, and need a snapshot of their whole shard.</summary>
    public const string SnapshotNeeded = "snapshot-needed";

    /// <summary>Replicas were stopped by an error.</summary>
    public const string ReplicaStopped = "replica-stopped";

    /// <summary>A replica has committed writes that its leader lacks, because a majority has run with an old copy of a directory.</summary>
    public const string LogsDiverged = "logs-diverged";

    /// <summary>A disk has little free space.</summary>
    public const string DiskLow = "disk-low";

    /// <summary>A disk is full.</summary>
    public const string DiskFull = "disk-full";

    /// <summary>A disk returns I/O errors.</summary>
    public const string DiskFailing = "disk-failing";

    /// <summary>A volume refuses the direct I/O that <c>DirectReads</c> asks for.</summary>
    public const string DirectReads = "direct-reads";

    /// <summary>A node's cold storage does not answer, has lost objects, or is used by another copy of the node.</summary>
    public const string ColdStorage = "cold-storage";

    /// <summary>A repair has lost data of a node, and the indexes are not known to agree with their tables yet.</summary>
    public const string RepairUnchecked = "repair-unchecked";

    /// <summary>One of a node's directories is gone, as when its disk is unmounted.</summary>
    public const string DiskMissing = "disk-missing";

    /// <summary>A directory that was removed from a node's settings still has replicas.</summary>
    public const string DiskEmptying = "disk-emptying";

    /// <summary>A running replica has a corrupt file.</summary>
    public const string ReplicaCorrupt = "replica-corrupt";

    /// <summary>A replica's data differs from that of the shard's other replicas.</summary>
    public const string ReplicaDiffers = "replica-differs";

    /// <summary>A node's write-ahead log has a corrupt segment.</summary>
    public const string LogCorrupt = "log-corrupt";

    /// <summary>Shards refuse writes, because too many of their replicas are on full disks.</summary>
    public const string WritesRefused = "writes-refused";

    /// <summary>A scheduled backup has not completed in time.</summary>
    public const string BackupOverdue = "backup-overdue";

    /// <summary>The archive of changes has stopped.</summary>
    public const string ArchiveStopped = "archive-stopped";

    /// <summary>A restore has begun and has not finished.</summary>
    public const string RestoreUnfinished = "restore-unfinished";

    /// <summary>A hold or an idle scan has kept old versions for a long time.</summary>
    public const string HistoryHeld = "history-held";

    /// <summary>A replication slot is far behind, or was invalidated.</summary>
    public const string SlotLagging = "slot-lagging";

    /// <summary>A placement rule is not met, or a replica cannot be moved.</summary>
    public const string Placement = "placement";

    /// <summary>A node's clock differs from the cluster's.</summary>
    public const string Clock = "clock";

    /// <summary>A gateway, such as that for TiKV's clients, cannot be reached or refuses requests.</summary>
    public const string Gateway = "gateway";

    /// <summary>The nodes run different versions, or an index needs another version of ICU.</summary>
    public const string Version = "version";

    /// <summary>A node's certificate expires soon, is not valid now, or cannot be loaded.</summary>
    public const string Certificate = "certificate";

    /// <summary>A node gets more work than it can do in time, and has just refused some.</summary>
    public const string Overloaded = "overloaded";

    /// <summary>A shard is larger than the limit for shards, and cannot be split.</summary>
    public const string ShardTooLarge = "shard-too-large";

    /// <summary>A background task keeps failing, or has stopped.</summary>
    public const string TaskFailing = "task-failing";

    /// <summary>A leader service, a consumer or a cache of the application keeps failing, or waits for its table.</summary>
    public const string ServiceFailing = "service-failing";
}
