using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>
/// The loop that reconciles this node's replicas with the cluster metadata. It creates and deletes replicas, opens the children of splits,
/// and reopens replicas that stopped with a transient error.
/// </summary>
/// <remarks>
/// A single loop does all of this, so opens and removals never race. A stopped replica is closed immediately, whatever the error, because
/// its group may still be the leader and the others hold an election only when it falls silent. It is then recovered from its files as
/// after a crash: first the node's log, then the replicas.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class ReplicaHosting(
    NodeCore core, OpenReplicas replicas, SplitChildren children, ReplicaFaults faults, ReplicaFolders folders, LogRelease release,
    HostingSignal signal)
{
    public const string TaskName = "replica hosting";

    /// <summary>
    /// The polling interval when nothing has changed, and the delay after a failed step, such as one caused by a full disk.
    /// </summary>
    private static readonly TimeSpan s_hostInterval = TimeSpan.FromSeconds(1);

    private readonly SemaphoreSlim _turn = new(1, 1);       // held during a round, and while a replica's files are replaced

    /// <summary>Runs the loop. It never throws: errors are logged and the step is retried.</summary>
    public Task RunAsync(ClusterState record)
    {
        // A round that has succeeded waits for the next change itself, so only a failed one is followed by a pause.
        TimeSpan pause = TimeSpan.Zero;
        RecurringTask task = new(TaskName, () => pause, RunRoundAsync)
        {
            StartsAtOnce = true,
            NotesSuccess = true,
            OnFailure = error => core.Logger.LogNotHosted(core.NodeId, error),
        };
        return core.Tasks.RepeatAsync(task, core.Stopping);

        async Task RunRoundAsync()
        {
            pause = s_hostInterval;
            Task localNews = signal.Next;
            ClusterState state = core.Metadata.State;
            await WithTurnAsync(() => ReconcileAsync(state, record)).ConfigureAwait(false);
            core.Tasks.NoteSuccess(TaskName);

            // On shutdown this wait is cancelled before the metadata service stops.
            await Task.WhenAny(core.Metadata.NextRoundAsync(state.Version, faults.UntilNext(s_hostInterval)), localNews)
                .WaitAsync(core.Stopping).ConfigureAwait(false);
            pause = TimeSpan.Zero;
        }
    }

    /// <summary>Closes a replica and gives it other files, between two rounds. The next round opens it, even if that has failed.</summary>
    public Task ReplaceFilesAsync(ShardId shard, ReplicaId replica, Func<Task> replace) => WithTurnAsync(async () =>
    {
        try
        {
            await replicas.CloseAsync(shard, replica).ConfigureAwait(false);
            await replace().ConfigureAwait(false);
            faults.Forget(replica);
        }
        finally
        {
            signal.Wake();
        }
    });

    private async Task WithTurnAsync(Func<Task> work)
    {
        await _turn.WaitAsync(core.Stopping).ConfigureAwait(false);
        try
        {
            await work().ConfigureAwait(false);
        }
        finally
        {
            _turn.Release();
        }
    }

    private async Task ReconcileAsync(ClusterState state, ClusterState record)
    {
        if (core.Metadata.Rejection is null)
            await CloseStoppedAsync().ConfigureAwait(false);
        foreach (ReplicaId gone in state.GoneOf(core.Directory.Log.Replicas.Select(static log => log.Replica)))
        {
            if (MayDelete(state, gone))
                await RemoveReplicaAsync(gone).ConfigureAwait(false);
        }

        if (core.Metadata.Rejection is null)
        {
            await OpenClosedAsync(record).ConfigureAwait(false);
            foreach (HostedReplica added in state.ReplicasToAddOn(core.NodeId).Where(added => MayHost(state, added)))
                await AddReplicaAsync(added, record).ConfigureAwait(false);
            foreach (HostedReplica child in state.ChildrenOn(core.NodeId))
            {
                if (IsOrphan(child))
                    await AddReplicaAsync(child, record).ConfigureAwait(false);
            }
        }
    }

    /// <summary>
    /// Closes stopped replicas, or reopens a failed log when that is due. Replicas are reopened by <see cref="OpenClosedAsync"/>.
    /// </summary>
    private async Task CloseStoppedAsync()
    {
        if (core.Directory.Log.Failure is { } failure)
        {
            await ReopenLogAsync(failure).ConfigureAwait(false);
            return;
        }

        foreach ((ShardId shard, IRaftGroup group) in replicas.Groups)
        {
            if ((core.Disks.FaultOf(group.LocalReplica) ?? faults.FaultOf(shard)) is not { } fault)
                continue;

            // An engine that keeps everything in memory has no files to recover from.
            bool hasFiles = shard == ShardId.Metadata || core.Disks.PathOf(group.LocalReplica) is not null;
            faults.Note(shard, group.LocalReplica, fault, hasFiles);
            await replicas.CloseAsync(shard, group.LocalReplica).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Reopens the node's log after a failure, which stops all replicas. They stay open until the retry is due, so that they can report the
    /// error.
    /// </summary>
    private async Task ReopenLogAsync(Exception failure)
    {
        if (Faults.IsFatal(failure))
            return;
        if (!faults.IsLogNoted)
            faults.NoteLog(failure);
        if (!faults.MayOpenLog)
            return;
        foreach ((ShardId shard, IRaftGroup group) in replicas.Groups)
            await replicas.CloseAsync(shard, group.LocalReplica).ConfigureAwait(false);
        try
        {
            await core.Directory.ReopenLogAsync().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            faults.NoteLog(error);
            return;
        }

        ListenToLog();
        faults.NoteLogOpened();
    }

    /// <summary>Subscribes to the log's failure and truncation events. Must be called again after each reopen of the log.</summary>
    public void ListenToLog()
    {
        core.Directory.Log.Failed += error =>
        {
            core.Raft.FailAll(error);
            signal.Wake();
        };
        core.Directory.Log.CompactionWanted += release.Want;
        core.Directory.Log.SegmentBegan += _ => core.Metadata.OnSegmentBegan();
    }

    /// <summary>
    /// Opens every replica that has a log but is closed: new split children and stopped replicas. One failure does not delay the others.
    /// </summary>
    private async Task OpenClosedAsync(ClusterState record)
    {
        HashSet<ReplicaId> open = [.. replicas.Groups.Select(static open => open.Value.LocalReplica)];
        foreach (IReplicaLog log in core.Directory.Log.Replicas)
        {
            if (open.Contains(log.Replica) || !faults.MayOpen(log.Replica))
                continue;
            ShardId shard = ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(log.Replica).Span).Shard;
            try
            {
                await replicas.OpenAsync(log, record, isNew: children.IsNew(log.Replica), core.Stopping).ConfigureAwait(false);
            }
            catch (Exception error) when (!core.Stopping.IsCancellationRequested)
            {
                faults.Note(shard, log.Replica, error);
                continue;
            }

            faults.NoteOpened(shard, log.Replica);
        }

        // The cluster may have rejected this node meanwhile, and only the groups that were open at that time were told.
        if (core.Metadata.Rejection is { } rejection)
            core.Raft.FailAll(rejection);
    }

    // A new node's labels reach the metadata a moment after the node itself, so the planner may choose a node that the placement rules
    // forbid. It cancels that step when the labels arrive, and no data must have been copied by then.
    private bool MayHost(ClusterState state, HostedReplica added) =>
        added.Shard == ShardId.Metadata || PlacementRules.Of(state).Allows(NodeLabels.Write(core.Config.Labels));

    /// <summary>Creates an empty replica that is not yet a member of its group. The group's leader catches it up.</summary>
    private async Task AddReplicaAsync(HostedReplica added, ClusterState record)
    {
        // A replica that was created before is open, has since been removed, or is reopened like any other.
        if (core.Directory.Log.WasCreated(added.Replica))
            return;
        folders.Clear(added.Replica);
        IReplicaLog log = await core.Directory.Log.CreateReplicaAsync(added.Replica, added.EncodeDescriptor(), added.EncodeConfiguration(),
            core.Stopping).ConfigureAwait(false);
        await replicas.OpenAsync(log, record, isNew: true, core.Stopping).ConfigureAwait(false);
        core.Logger.LogAdded(core.NodeId, added.Replica, added.Shard);
    }

    /// <summary>Whether a replica that its group has given up is not the last copy, and not part of a refused directory (R160).</summary>
    private bool MayDelete(ClusterState state, ReplicaId gone)
    {
        if (state.FindNode(core.NodeId) is { IsRemoved: true } own && own.InstanceId == core.Directory.Identity.InstanceId)
            return true;
        GroupInfo? group = state.FindGroup(ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(gone).Span).Shard);
        return core.Metadata.Rejection is null
            && (group is null || group.IsOn(core.NodeId) || group.Replicas.Any(replica => core.IsReachable(replica.NodeId)));
    }

    /// <summary>
    /// Deletes a replica that the metadata no longer lists (R41). The log goes first: after a crash, a directory without a log is cleaned
    /// up, while a log without its directory would look like corruption.
    /// </summary>
    private async Task RemoveReplicaAsync(ReplicaId replica)
    {
        ShardId shard = ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(replica).Span).Shard;
        await replicas.CloseAsync(shard, replica).ConfigureAwait(false);
        faults.Forget(replica);
        await core.Directory.Log.RemoveReplicaAsync(replica, core.Stopping).ConfigureAwait(false);
        folders.Delete(replica);
        core.Logger.LogRemoved(core.NodeId, replica, shard);
    }

    /// <summary>
    /// Whether this node must create a split child empty, because the child never existed here and no local replica still owns its slots. A
    /// local parent that applied the split would have created the child, so the parent is gone or skipped the split through a snapshot. The
    /// child then starts as a non-member until its leader sends it the state.
    /// </summary>
    private bool IsOrphan(HostedReplica child)
    {
        if (core.Directory.Log.WasCreated(child.Replica))
            return false;
        foreach (IReplicaLog log in core.Directory.Log.Replicas)
        {
            ReplicaDescriptor descriptor = ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(log.Replica).Span);
            if (descriptor.Shard == ShardId.Metadata)
                continue;

            // A closed replica has at most its initial slots, and will create the child once it is reopened.
            ShardReplica? open = replicas.FindShard(descriptor.Shard);
            SlotRange slots = open?.Replica == log.Replica ? open.AppliedShape.Slots : descriptor.Slots;
            if (slots.First <= child.Slots.Last && child.Slots.First <= slots.Last)
                return false;
        }

        return true;
    }
}
