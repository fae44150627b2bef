using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Replication;

namespace ShardForge.Node.Monitoring;

/// <summary>Tells whether this node's disk is low on space, full or failing.</summary>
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

    public bool IsFull =>
        !core.Directory.HasRoom || (core.Directory.Reserve is { Space: { } space } reserve && space.FreeBytes < reserve.MarginBytes);

    /// <summary>Whether the node should hand its leaders to other nodes.</summary>
    public bool CannotLead => IsFull || _failure is not null;

    /// <summary>Looks for repeated I/O errors, and updates the size of the data if that matters.</summary>
    public void Review()
    {
        _failure = (core.Directory.Log.Failure is { } failure && Faults.IsFatal(failure) ? DeviceErrorIn(failure) : null)
            ?? faults.Persistent.Select(DeviceErrorIn).FirstOrDefault(static error => error is not null)
            ?? replicas.Shards.Where(static replica => replica.Stall.Count >= StallsMax)
                .Select(static replica => DeviceErrorIn(replica.Stall.Cause)).FirstOrDefault(static error => error is not null);
        if (core.Directory.Reserve?.Space is { } space && IsScarce(space))
            Interlocked.Exchange(ref _dataBytes, replicas.Shards.Sum(DataBytesOf));
    }

    /// <summary>Measures the volume now, or returns null if the data is in memory or the volume does not answer.</summary>
    public VolumeSpace? Measure()
    {
        try
        {
            return core.Directory.Reserve?.Measure()
                ?? (core.Config.DataDirectory is null ? null : core.Location.Files.SpaceOf(core.Location.Path));
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return null;
        }
    }

    public IEnumerable<HealthProblem> FindProblems()
    {
        string node = core.NodeId;
        if (_failure is { } failure)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskFailing, node,
                $"The disk of node {node} is failing: {ProblemText.Sentence(failure.Message)}",
                "Check the device and the system log, and restart the node on a working disk. Other nodes lead its shards if they can.");
        }

        if (IsFull)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskFull, node, $"The disk of node {node} is full.",
                "Free space on its data volume, or enlarge the volume. Until then, other nodes lead its shards if they can.");
        }
        else if (core.Directory.Reserve?.Space is { } space && IsScarce(space)
            && space.FreeBytes < Math.Max(PlentyBytes, Interlocked.Read(ref _dataBytes)))
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.DiskLow, node,
                $"The disk of node {node} is nearly full: {ProblemText.Size(space.FreeBytes)} of "
                + $"{ProblemText.Size(space.TotalBytes!.Value)} are free.",
                "Free space on its data volume, enlarge the volume, or add a node.");
        }
    }

    private static long DataBytesOf(ShardReplica replica) =>
        replica.EngineStatistics is { } engine ? engine.DiskBytes + engine.MemtableBytes : 0;

    private static bool IsScarce(VolumeSpace space) => space.FreeBytes < space.TotalBytes / LowShare;

    /// <summary>Returns the innermost I/O error among the causes, unless it is a lack of space or of file descriptors.</summary>
    private static Exception? DeviceErrorIn(Exception? error)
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
