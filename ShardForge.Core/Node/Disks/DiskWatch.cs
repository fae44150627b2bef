using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Monitoring;

namespace ShardForge.Node.Disks;

/// <summary>Notices when a disk vanishes, fails or returns, and forgets a directory that has been emptied.</summary>
/// <remarks><code>
///            a write fails, or I/O errors keep stopping a replica
/// working ──────────────────────────────────────────────────────► failing    its replicas are moved away
///    ▲ │ the identity file is gone                                   │
///    │ └───────────────────────────► missing ◄───────────────────────┘       its replicas are stopped, and rebuilt
///    └───────────────────────────────── ┘ the identity file is back, and a write succeeds
/// </code></remarks>
internal sealed class DiskWatch(NodeCore core, OpenReplicas replicas, ReplicaFaults faults, HostingSignal signal)
{
    public const string TaskName = "disk check";

    private const string ProbeName = "probe";

    private readonly IFileSystem _files = core.Location.Files;
    private volatile bool _isSaveDue;

    /// <summary>Raised when a disk has returned, and may have outdated copies of replicas.</summary>
    public event Action? Returned;

    /// <summary>Has the next round write the disk map again.</summary>
    public void RequestSave() => _isSaveDue = true;

    /// <summary>Examines every disk once. Rounds must not overlap.</summary>
    public async Task RunRoundAsync()
    {
        Exception? failure = null;
        foreach (Disk disk in core.Disks.All)
        {
            try
            {
                await ExamineAsync(disk).ConfigureAwait(false);
            }
            catch (Exception error)
            {
                failure = error;
            }
        }

        foreach (ReopenSchedule.Stop stop in faults.Stopped)
        {
            // A vanishing disk causes errors that look fatal, such as a missing SSTable. They must not outlast its return.
            if (stop.IsFinal && core.Disks.FaultOf(stop.Replica) is { } missing)
                faults.Note(stop.Shard, stop.Replica, missing);
        }

        if (_isSaveDue)
        {
            core.Disks.Save();
            _isSaveDue = false;
        }

        if (failure is null)
            core.Tasks.NoteSuccess(TaskName);
        else
            core.Tasks.NoteFailure(TaskName, failure);
    }

    private async Task ExamineAsync(Disk disk)
    {
        string? why = Probe(disk);
        if (why is not null && disk.Missing is null)
            await OnVanishedAsync(disk, why).ConfigureAwait(false);
        else if (why is null && disk.Missing is not null && TryWrite(disk) is null)
            OnReturned(disk);
        else if (disk is { Missing: null, Failure: null } && core.Config.ShardDirectories.Count > 0)
            LookForFailure(disk);
        if (MayForget(disk))
            await ForgetAsync(disk).ConfigureAwait(false);
    }

    private string? Probe(Disk disk)
    {
        try
        {
            return disk.Probe();
        }
        catch (CorruptionException error)
        {
            if (disk.Missing is not null)
                return error.Message;
            new DiskIdentity(core.Directory.Identity.InstanceId, disk.Id, core.NodeId).Write(_files, disk.Path);
            core.Logger.LogRewritten(core.NodeId, error.Path, error);
            return null;
        }
    }

    private async Task OnVanishedAsync(Disk disk, string why)
    {
        disk.Missing = why;
        _isSaveDue = true;
        core.Logger.LogDiskLost(core.NodeId, disk.Path, why);
        signal.Wake();
        await disk.ReleaseAsync().ConfigureAwait(false);
    }

    private void OnReturned(Disk disk)
    {
        disk.Held = DirectoryLock.Take(_files, disk.Path, nameof(ShardForgeConfig.ShardDirectories));
        core.Disks.StartReserve(disk);
        (disk.Failure, disk.Missing) = (null, null);
        _isSaveDue = true;
        core.Logger.LogDiskBack(core.NodeId, disk.Path);
        Returned?.Invoke();
    }

    private void LookForFailure(Disk disk)
    {
        // A failed node log stops every replica, whatever its disk.
        ReopenSchedule.Stop[] stops = [.. faults.Stopped.Where(stop => core.Disks.Find(stop.Replica) == disk)];
        if (stops.Length == 0 || core.Directory.Log.Failure is not null)
            return;
        Exception? error = stops.Where(static stop => stop.IsPersistent && stop.Fault is not DiskMissingException)
            .Select(static stop => DiskHealth.DeviceErrorIn(stop.Fault)).FirstOrDefault(static each => each is not null) ?? TryWrite(disk);
        if (error is null || disk.Probe() is not null)
            return;
        disk.Failure = error.Message;
        core.Logger.LogDiskLost(core.NodeId, disk.Path, error.Message);
        signal.Wake();
    }

    // Returns the error with which a small write and its fsync fail. A full disk has not failed.
    private Exception? TryWrite(Disk disk)
    {
        string path = Path.Combine(disk.Path, ProbeName);
        try
        {
            DurableFile.Write(_files, path, [0]);
            _files.Delete(path);
            return null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return Faults.IsTransient(error) ? null : error;
        }
    }

    // No replica is ever placed on an unlisted disk, so the disk is not needed once every replica is open somewhere else.
    private bool MayForget(Disk disk)
    {
        if (disk.IsHome || disk.IsListed || disk == core.Disks.LogDisk || core.Disks.CountOn(disk) > 0)
            return false;
        HashSet<ReplicaId> open = [.. replicas.Groups.Select(static group => group.Value.LocalReplica)];
        return core.Directory.Log.Replicas.All(log => open.Contains(log.Replica));
    }

    private async Task ForgetAsync(Disk disk)
    {
        // The files go before the map's entry and the identity after it, so that a crash leaves a directory that can be added again.
        bool isWritable = disk is { Missing: null, Failure: null };
        if (isWritable)
        {
            foreach (string replica in NodeFiles.ListReplicas(_files, disk.Path))
                _files.DeleteDirectory(replica);
            NodeFiles.DeleteTemporary(_files, disk.Path);
            DurableDirectory.DeleteIfEmpty(_files, disk.ShardsDirectory);
            DurableDirectory.DeleteIfEmpty(_files, disk.TemporaryDirectory);
            _files.FlushDirectory(disk.Path);
        }

        core.Disks.Save(forgotten: disk);
        await disk.ReleaseAsync().ConfigureAwait(false);
        core.Logger.LogDiskRemoved(core.NodeId, disk.Path);
        if (!isWritable)
            return;

        // Without the identity, these two would count as somebody else's files.
        _files.Delete(Path.Combine(disk.Path, DiskReserve.FileName));
        _files.Delete(Path.Combine(disk.Path, ProbeName));
        _files.FlushDirectory(disk.Path);
        _files.Delete(Path.Combine(disk.Path, DiskIdentity.FileName));
        _files.Delete(Path.Combine(disk.Path, "LOCK"));
    }
}
