using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Node.Repair;

/// <summary>Decides which replica needs new files next, and from where, and has <see cref="ReplicaCopier"/> make them.</summary>
/// <remarks><code>
/// in this order                            copied from                           meanwhile the replica
/// stopped: corrupt, outvoted, disk lost    another node                          is closed: it neither votes nor acknowledges
/// open, with a corrupt file                another node                          follows, and leads only if no other can
/// on a disk that fails or is not listed    its own files, or else another node   serves
/// on a disk with much less room            its own files, or else another node   serves
/// </code>
/// One replica is copied at a time. One that fails waits with a backoff, so that it does not hold up the others.
/// </remarks>
internal sealed class ReplicaMover(
    NodeCore core, OpenReplicas replicas, ReplicaFaults faults, ReplicaFolders folders, ReplicaCopier copier, Router router)
{
    public const string TaskName = "replica repair";

    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(200), TimeSpan.FromSeconds(30));
    private static readonly TimeSpan s_balanceInterval = TimeSpan.FromMinutes(5);

    private readonly Dictionary<ReplicaId, Attempts> _attempts = [];
    private long _balancedAt, _rebuilt;
    private volatile bool _isSweepDue = true;

    /// <summary>The number of replicas that were copied from other nodes.</summary>
    public long RebuiltCount => Interlocked.Read(ref _rebuilt);

    /// <summary>Has the next round delete outdated copies and balance the disks.</summary>
    public void LookAgain()
    {
        _isSweepDue = true;
        Volatile.Write(ref _balancedAt, 0);
    }

    /// <summary>Copies replicas until none is due. Rounds must not overlap.</summary>
    public async Task RunRoundAsync()
    {
        while (core.Directory.Log.Failure is null && core.Metadata.Rejection is null && !core.Stopping.IsCancellationRequested)
        {
            if (_isSweepDue && core.Disks.All.Count > 1)
                Sweep();
            if (FindMoves().FirstOrDefault(move => _attempts.GetValueOrDefault(move.Replica)?.IsDue != false) is not { } next)
                return;
            await MoveAsync(next).ConfigureAwait(false);
            _isSweepDue = true;
        }
    }

    private IEnumerable<Move> FindMoves()
    {
        foreach (ReopenSchedule.Stop stop in faults.Stopped.Where(faults.IsRebuilt))
            yield return new Move(stop.Shard, stop.Replica, PeersOf(stop.Shard));
        ICollection<ShardReplica> open = replicas.Shards;
        foreach (ShardReplica replica in open.Where(replica => replica.Handle.Damage is not null && faults.HasPeers(replica.Shard)))
            yield return new Move(replica.Shard, replica.Replica, PeersOf(replica.Shard));
        if (core.Disks.All.Count == 1)
            yield break;

        // An empty replica is moved once it has received its state.
        (ShardReplica Replica, Disk? Disk)[] placed = [.. open.Where(static replica => replica is { Fault: null, AppliedIndex.Value: > 0 })
            .Select(replica => (replica, core.Disks.Find(replica.Replica)))];
        foreach ((ShardReplica replica, Disk? disk) in placed)
        {
            if (disk is { TakesReplicas: false, Missing: null } && core.Disks.Choose() is { } other && other != disk)
                yield return MoveOf(replica);
        }

        if (Volatile.Read(ref _balancedAt) is not 0 and long at && Stopwatch.GetElapsedTime(at) < s_balanceInterval
            && !core.Disks.All.Any(static disk => disk.IsFull))
            yield break;
        List<DiskLoad> loads = core.Disks.MeasureLoads();
        DiskLoad? best = DiskChoice.Best(loads);
        foreach (DiskLoad load in loads.OrderBy(static load => load.FreeBytes / Math.Max(1, load.Replicas)))
        {
            foreach ((ShardReplica replica, _) in placed.Where(each => each.Disk == load.Disk))
            {
                // The halves of a split share their files until they are cleaned up, so a move would free nothing.
                if (!replica.NeedsCleaning && DiskChoice.IsWorthMoving(replica.SizeEstimate, load, best!))
                    yield return MoveOf(replica);
            }
        }

        if (placed.Length == open.Count)
            Volatile.Write(ref _balancedAt, Stopwatch.GetTimestamp());
    }

    private Move MoveOf(ShardReplica replica) => new(replica.Shard, replica.Replica, [core.NodeId, .. PeersOf(replica.Shard)]);

    // The leader comes first: it has the newest state, and its log must continue the copy.
    private string[] PeersOf(ShardId shard) =>
    [
        .. (core.Metadata.State.FindGroup(shard)?.Replicas ?? []).Select(static member => member.NodeId)
            .Where(node => !core.IsThisNode(node)).OrderBy(node => !string.Equals(node, router.GetLeader(shard), StringComparison.Ordinal)),
    ];

    private async Task MoveAsync(Move move)
    {
        foreach (ReplicaId old in _attempts.Where(static each => each.Value.IsForgotten).Select(static each => each.Key).ToArray())
            _attempts.Remove(old);
        string failure = "No other node with a replica is connected.";
        bool isDone = false;
        foreach (string source in move.Sources.Where(core.IsReachable))
        {
            try
            {
                await CopyAsync(move, source).ConfigureAwait(false);
                isDone = true;
                break;
            }
            catch (Exception error) when (!core.Stopping.IsCancellationRequested)
            {
                failure = error.Message;
            }
        }

        // A success counts too, so that a disk that corrupts every new copy does not keep the node copying.
        _attempts[move.Replica] = new Attempts((_attempts.GetValueOrDefault(move.Replica)?.Count ?? 0) + 1, Stopwatch.GetTimestamp());
        if (isDone)
        {
            core.Tasks.NoteSuccess(TaskName);
            return;
        }

        core.Logger.LogNotCopied(core.NodeId, move.Shard, failure);
        core.Tasks.NoteFailure(TaskName, $"The replica of shard {move.Shard.Value} could not be copied: {failure}");
    }

    private async Task CopyAsync(Move move, string source)
    {
        if (core.Directory.Log.Replicas.FirstOrDefault(each => each.Replica == move.Replica) is not IReplicaLog log)
            return;
        Disk disk = core.Disks.Choose() ?? throw new IOException("No disk of the node works.");
        bool isLocal = core.IsThisNode(source);
        await core.Tasks.RunAsync(isLocal ? "disk move" : "replica rebuild", $"from node {source} to {disk.Path}", move.Shard.Value,
            async job =>
            {
                await copier.RunAsync(log, source, disk, job).ConfigureAwait(false);
                return true;
            }).ConfigureAwait(false);
        Interlocked.Add(ref _rebuilt, isLocal ? 0 : 1);
        core.Logger.LogCopied(core.NodeId, move.Shard, source, disk.Path);
    }

    private void Sweep()
    {
        _isSweepDue = false;
        foreach (Disk disk in core.Disks.Present.Where(static disk => disk.Failure is null))
        {
            foreach (string folder in NodeFiles.ListTemporaryDirectories(core.Location.Files, disk.Path))
            {
                if (Path.GetFileName(folder).StartsWith(ReplicaCopier.StagePrefix, StringComparison.Ordinal))
                    folders.Delete(folder);
            }
        }

        if (!folders.RemoveOutdated(replica => replicas.Groups.Any(open => open.Value.LocalReplica == replica)))
            _isSweepDue = true;
    }

    /// <summary>A replica that needs new files, with the nodes to copy from in the order of preference.</summary>
    private sealed record Move(ShardId Shard, ReplicaId Replica, string[] Sources);

    private sealed record Attempts(int Count, long LastAt)
    {
        public bool IsDue => Stopwatch.GetElapsedTime(LastAt) >= s_backoff.After(Count);

        public bool IsForgotten => Stopwatch.GetElapsedTime(LastAt) > 10 * s_backoff.Longest;
    }
}
