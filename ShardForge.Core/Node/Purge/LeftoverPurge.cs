using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node.Cold;
using ShardForge.Node.Disks;

namespace ShardForge.Node.Purge;

/// <summary>Removes what is left on a node once its replicas are purged, and then drops its old data keys. One caller at a time.</summary>
internal sealed class LeftoverPurge(NodeCore core, ColdUpkeep? cold, KeySurvey survey, CancellationToken end)
{
    /// <summary>A half-written file that has had an old key for this long is from a crash, and nobody is about to rename it.</summary>
    private static readonly TimeSpan s_abandoned = TimeSpan.FromSeconds(15);

    private readonly IFileSystem _files = core.Location.Files;
    private readonly long _begunAt = Stopwatch.GetTimestamp();
    private string[]? _temporary;
    private (NodeLog Log, long First)? _renewal;
    private Task? _coldSweeps;

    /// <summary>Finds a missing disk, or a directory that is not the current generation of a replica. Does blocking file I/O.</summary>
    public static string? FindStray(NodeCore core)
    {
        if (core.Disks.All.FirstOrDefault(static disk => disk.Missing is not null) is { } missing)
            return $"Its directory {missing.Path} is missing. Mount the disk, or take it off the list.";
        IFileSystem files = core.Location.Files;
        Dictionary<string, IReplicaLog> logs =
            core.Directory.Log.Replicas.ToDictionary(static log => $"{log.Replica}", StringComparer.Ordinal);
        foreach (Disk disk in core.Disks.Present)
        {
            foreach (string replica in NodeFiles.ListReplicas(files, disk.Path))
            {
                IReplicaLog? log = logs.GetValueOrDefault(Path.GetFileName(replica));
                string? stray = log is null || (core.Disks.Find(log.Replica) ?? core.Disks.Home) != disk ? replica
                    : files.ListDirectories(replica).FirstOrDefault(path => path != disk.DirectoryOf(log.Replica, log.Generation));
                if (stray is not null)
                    return $"The copy of a replica in {stray} is still being made or removed. If it stays, restart the node.";
            }
        }

        return null;
    }

    /// <summary>Does what can be done now. Returns what is in the way, or null if the node is done. Blocks.</summary>
    public string? Step()
    {
        _temporary ??= [.. core.Disks.Present.SelectMany(disk => NodeFiles.ListTemporary(_files, disk.Path))];
        string? ofLog = StepLog(), obstacle = FindStray(core) ?? FindTemporary() ?? StepCold() ?? ofLog ?? StepKeys();
        if (obstacle is not null)
            return obstacle;

        // A file whose deletion is not durable would come back after a power failure, perhaps without its key.
        survey.FlushDirectories();
        if (core.Keys is { Files.Keys.HasOlder: true } keys)
            keys.DropOlder();
        survey.Forget();
        return null;
    }

    private string? StepLog()
    {
        NodeLog log = core.Directory.Log;
        if (!ReferenceEquals(_renewal?.Log, log))
            _renewal = (log, log.BeginRenewal());
        return log.IsRenewed(_files, _renewal!.Value.First) ? null : "Its log is moving to new segments.";
    }

    private string? FindTemporary() =>
        Array.Find(_temporary!, path => _files.FileExists(path) || _files.DirectoryExists(path)) is { } path
            ? $"A cursor, a statement or the copy of a replica still uses {path}." : null;

    // This follows the temporary directories, because a stub in a checkpoint keeps its object.
    private string? StepCold()
    {
        if (cold is null)
            return null;
        if (_coldSweeps is null)
        {
            core.Resources.Cold!.ClearCache();
            _coldSweeps = cold.PurgeAsync(end);
        }

        return _coldSweeps.IsCompletedSuccessfully ? null
            : cold.FindProblems().FirstOrDefault()?.ToString() ?? "Its replaced objects in cold storage are being deleted.";
    }

    private string? StepKeys()
    {
        if (core.Keys?.Files is not { Keys.HasOlder: true } files)
            return null;
        string? left = null;
        foreach (string path in survey.FindOlder(files, end))
        {
            if (NodeFiles.IsSmall(path))
                files.Reseal(path);
            else if (NodeFiles.IsHalfWritten(path) && Stopwatch.GetElapsedTime(_begunAt) > s_abandoned)
                files.Delete(path);
            else
                left ??= path;
        }

        return left is null ? null : $"The file {left} is not under the new key yet.";
    }
}
