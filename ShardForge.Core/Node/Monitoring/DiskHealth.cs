using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Storage.Lsm;

namespace ShardForge.Node.Monitoring;

/// <summary>Tells whether one of this node's disks is low on space, full or failing.</summary>
/// <remarks>The space is the last reading of the <see cref="DiskReserve"/>, so only <see cref="Measure"/> does I/O. Thread-safe.</remarks>
internal sealed class DiskHealth(NodeCore core, OpenReplicas replicas, ReplicaFaults faults)
{
    // A disk is low if less than a tenth is free, unless that is still more than 1 GiB and more than the node's data. So a small database
    // on a large shared volume is not reported.
    private const int LowShare = 10;
    private const long PlentyBytes = 1L << 30;

    /// <summary>The number of failed attempts to apply one entry after which an I/O error is no longer a single mishap.</summary>
    private const int StallsMax = 6;

    private volatile Exception? _failure;
    private long _dataBytes;

    public bool IsFull => core.Disks.All.Any(IsFullAndUsed);

    /// <summary>Whether the node should hand its leaders to other nodes.</summary>
    public bool CannotLead => IsFull || _failure is not null;

    /// <summary>Looks for repeated I/O errors, and updates the size of the data if that matters.</summary>
    public void Review()
    {
        _failure = (core.Directory.Log.Failure is { } failure && Faults.IsFatal(failure) ? DeviceErrorIn(failure) : null)
            ?? faults.Persistent.Select(DeviceErrorIn).FirstOrDefault(static error => error is not null)
            ?? replicas.Shards.Where(static replica => replica.Stall.Count >= StallsMax)
                .Select(static replica => DeviceErrorIn(replica.Stall.Cause)).FirstOrDefault(static error => error is not null);
        if (core.Disks.All.Any(static disk => disk.Reserve?.Space is { } space && IsScarce(space)))
            Interlocked.Exchange(ref _dataBytes, replicas.Shards.Sum(DataBytesOf));
    }

    /// <summary>Measures the data directory's volume now, or returns null if the data is in memory or the volume does not answer.</summary>
    public VolumeSpace? Measure() => core.Config.DataDirectory is null ? null : core.Disks.Home.Measure();

    public IEnumerable<HealthProblem> FindProblems()
    {
        string node = core.NodeId;
        if (_failure is { } failure)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskFailing, node,
                $"The disk of node {node} is failing: {ProblemText.Sentence(failure.Message)}",
                "Check the device and the system log, and restart the node on a working disk. Other nodes lead its shards if they can.");
        }

        IReadOnlyList<Disk> disks = core.Disks.All;
        foreach (Disk disk in disks)
        {
            (string subject, string volume) = disks.Count == 1 ? ($"The disk of node {node}", "its data volume")
                : ($"The disk of {disk.Path} on node {node}", "that volume");
            if (IsFullAndUsed(disk))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.DiskFull, node, $"{subject} is full.",
                    $"Free space on {volume}, or enlarge the volume. Until then, other nodes lead its shards if they can.");
            }
            else if (disk.Reserve?.Space is { } space && IsScarce(space)
                && space.FreeBytes < Math.Max(PlentyBytes, Interlocked.Read(ref _dataBytes) / disks.Count))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.DiskLow, node,
                    $"{subject} is nearly full: {ProblemText.Size(space.FreeBytes)} of "
                    + $"{ProblemText.Size(space.TotalBytes!.Value)} are free.",
                    $"Free space on {volume}, enlarge the volume, or add a node.");
            }
        }

        if (FindWaiting(replica => replicas.FindGroup(replica.Shard)?.RefusedSnapshotBytes ?? 0) is var (behind, snapshot))
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskLow, node,
                $"{ProblemText.Replicas(behind, node, "has", "have")} no room to catch up: a snapshot needs {snapshot} of free space.",
                "Free space on that node's volume, or enlarge it. Its outdated replica stays until the snapshot is complete.") with
            { Shards = behind };
        }

        if (FindWaiting(static replica => (replica.Engine as LsmEngine)?.RoomNeededBytes ?? 0) is var (waiting, output))
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskLow, node,
                $"{ProblemText.Replicas(waiting, node, "waits", "wait")} for room: a compaction or purge needs up to {output} more.",
                "Free space on that node's volume, or enlarge it. Until then, garbage stays and reads get slower.") with
            { Shards = waiting };
        }
    }

    /// <summary>Returns the shards whose replicas need some space, and the most that one of them needs, or null if there is none.</summary>
    private (int[] Shards, string Size)? FindWaiting(Func<ShardReplica, long> neededBy)
    {
        (int Shard, long Bytes)[] all =
            [.. replicas.Shards.Select(each => (each.Shard.Value, Bytes: neededBy(each))).Where(static each => each.Bytes > 0).Order()];
        return all.Length == 0 ? null
            : (Array.ConvertAll(all, static each => each.Shard), ProblemText.Size(all.Max(static each => each.Bytes)));
    }

    private bool IsFullAndUsed(Disk disk) => disk == core.Disks.LogDisk ? disk.IsFull || !core.Directory.HasRoom
        : disk.IsFull && (disk.IsHome || core.Disks.CountOn(disk) > 0);

    private static long DataBytesOf(ShardReplica replica) =>
        replica.EngineStatistics is { } engine ? engine.DiskBytes + engine.MemtableBytes : 0;

    private static bool IsScarce(VolumeSpace space) => space.FreeBytes < space.TotalBytes / LowShare;

    /// <summary>Returns the innermost I/O error among the causes, unless it is a lack of space or of file descriptors.</summary>
    public static Exception? DeviceErrorIn(Exception? error)
    {
        Exception? found = null;
        for (; error is not null; error = error.InnerException)
        {
            if (DiskErrors.IsDiskFull(error) || Faults.IsLackOfDescriptors(error)
                || error is OutOfMemoryException or ObjectStoreUnavailableException)
                return null;
            if (error is IOException)
                found = error;
        }

        return found;
    }
}
