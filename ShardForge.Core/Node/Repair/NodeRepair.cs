using ShardForge.Common;
using ShardForge.Node.Disks;
using ShardForge.Node.Monitoring;
using ShardForge.Replication;
using ShardForge.Replication.Apply;

namespace ShardForge.Node.Repair;

/// <summary>Runs the loops that keep a node's files whole, and reports what they find.</summary>
/// <remarks><code>
/// DiskWatch ── a disk is missing or failing ──┐
/// Scrubber, or any read ── a corrupt file ────┴─► ReplicaMover ─► ReplicaCopier ─► ReplicaReadService on another node
/// Scrubber ─► ReplicaComparison ─► ReplicaReadService on every replica's node ─► OutvotedReplica ─► ReplicaMover
/// </code></remarks>
internal sealed class NodeRepair(
    NodeCore core, OpenReplicas replicas, ReplicaFaults faults, HostingSignal signal, DiskWatch watch, ReplicaReadService service,
    ReplicaMover mover, ReplicaComparison comparison, Scrubber scrubber)
{
    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    public ReplicaComparison Comparison => comparison;

    public ReplicaReadService Reads => service;

    public Scrubber Scrubber => scrubber;

    public ReplicaMover Mover => mover;

    /// <summary>The number of open replicas that are corrupt or differ from the others.</summary>
    public long UnsoundCount => replicas.Shards.Count(static replica => !replica.Handle.IsSound);

    public Task RunAsync()
    {
        watch.Returned += mover.LookAgain;
        bool hasFiles = core.Config.DataDirectory is not null;
        return Task.WhenAll(
            RunLoopAsync(DiskWatch.TaskName, WatchAsync),
            hasFiles ? RunLoopAsync(ReplicaMover.TaskName, mover.RunRoundAsync) : Task.CompletedTask,
            hasFiles && core.Config.ScrubBytesPerSecond is not null ? Scrubber.RunAsync() : Task.CompletedTask);
    }

    /// <summary>Ends what other nodes are still reading. Call this after the node was told to stop.</summary>
    public void EndReads() => service.EndIdle();

    public IEnumerable<HealthProblem> FindProblems()
    {
        string node = core.NodeId;
        foreach (Disk disk in core.Disks.All)
        {
            string subject = $"The directory {disk.Path} of node {node}";
            if (disk.Missing is { } why)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.DiskMissing, node, $"{subject} is missing. {why}",
                    "Its replicas are rebuilt from other nodes on the disks that are left. Mount the disk again, or remove the directory "
                    + "from the node's settings.");
            }
            else if (disk.Failure is { } failure)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.DiskFailing, node,
                    $"{subject} is failing: {ProblemText.Sentence(failure)}",
                    "Its replicas are moved to the other disks. Check the device, and restart the node with or without it.");
            }
            else if (core.Disks.IsEmptying(disk))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.DiskEmptying, node,
                    $"{subject} is not in ShardDirectories, and is being emptied.",
                    "Keep it mounted until this problem is gone. `shardforge tasks` shows the moves.");
            }
        }

        foreach (ShardReplica replica in replicas.Shards.Where(static replica => !replica.Handle.IsSound))
        {
            if (Describe(replica, replica.Handle) is { } problem)
                yield return problem with { Shards = [replica.Shard.Value] };
        }

        foreach (ReopenSchedule.Stop stop in faults.Stopped.Where(static stop => stop.Fault is ReplicaDiffersException))
        {
            HealthProblem problem = HealthProblem.Degraded(HealthProblemKinds.ReplicaDiffers, node, stop.Fault.Message,
                "The replica has stopped, and is replaced with a copy from another node. Check the node's memory, or report a bug.");
            yield return problem with { Shards = [stop.Shard.Value] };
        }

        if (Scrubber.LogDamage is { } damage)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.LogCorrupt, node,
                $"The log of node {node} is corrupt, so the node could not be restarted: {ProblemText.Sentence(damage.Message)}",
                "Keep it running until later writes have replaced that part of the log. If it has the only copy, take a backup now.");
        }
    }

    private HealthProblem? Describe(ShardReplica replica, EngineHandle engine)
    {
        if (engine.Damage is { } damage)
        {
            return HealthProblem.Degraded(HealthProblemKinds.ReplicaCorrupt, core.NodeId,
                $"The replica of shard {replica.Shard.Value} on node {core.NodeId} is corrupt: {ProblemText.Sentence(damage.Message)}",
                faults.HasPeers(replica.Shard) ? "It is replaced with a copy from another node. Check the disk."
                    : "It is the only copy, and still serves its other keys. Restore a backup, or use `shardforge repair`.");
        }

        return engine.Divergence is not { } verdict ? null : HealthProblem.Degraded(HealthProblemKinds.ReplicaDiffers, core.NodeId, verdict,
            "No majority has agreed on a hash. Bring up all replicas of the shard, and run `shardforge verify`. Report this as a bug.");
    }

    private Task WatchAsync()
    {
        service.EndIdle();
        return watch.RunRoundAsync();
    }

    private async Task RunLoopAsync(string name, Func<Task> round)
    {
        // The first round must not run on the thread that opens the node.
        core.Tasks.NoteSuccess(name);
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        RecurringTask task = new(name, s_round, round) { StartsAtOnce = true, WakeUp = () => signal.Next, NotesSuccess = true };
        await core.Tasks.RepeatAsync(task, core.Stopping).ConfigureAwait(false);
    }
}
