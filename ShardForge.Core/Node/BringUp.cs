using ShardForge.Consensus.Members;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Settings;
using ShardForge.Node.Membership;

namespace ShardForge.Node;

/// <summary>
/// The second phase of node startup: once the node is a member of a cluster, it opens the node's replicas and starts the background loops.
/// </summary>
/// <param name="core">The node's shared services.</param>
/// <param name="maps">Receives the first shard map.</param>
/// <param name="replicas">Opens the replicas, in parallel.</param>
/// <param name="folders">Deletes the directories of removed replicas first.</param>
/// <param name="faults">Is told of the replicas that have to be rebuilt.</param>
/// <param name="startLoops">Starts the background loops, given the state with which the cluster was formed.</param>
internal sealed class BringUp(
    NodeCore core, ShardMaps maps, OpenReplicas replicas, ReplicaFolders folders, ReplicaFaults faults,
    Func<ClusterState, Task> startLoops)
{
    private static readonly TimeSpan s_singleUpgradeWait = TimeSpan.FromSeconds(10);

    private readonly OldClusterUpgrade _upgrade = new(core);
    private Task _running = Task.CompletedTask, _loops = Task.CompletedTask;

    /// <summary>
    /// Starts the bring-up. If the node is already a member, its replicas are open when this returns, so a replica error fails the node's
    /// open, unless the replica can be rebuilt from another node. The upgrade of an old cluster needs its other nodes, and so goes
    /// on in the background.
    /// </summary>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        bool isMember = core.Metadata.Formed.IsCompletedSuccessfully;
        if (isMember && !_upgrade.IsNeeded)
        {
            await RunAsync(cancellationToken).ConfigureAwait(false);
            return;
        }

        _running = RunWhenFormedAsync();
        if (!isMember || core.Metadata.State.HasSeveralNodes)
            return;

        // The stored state may be out of date, so even a single node does not wait without a limit.
        await _running.WaitAsync(s_singleUpgradeWait, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        if (core.BroughtUp.IsFaulted)
            await core.BroughtUp.ConfigureAwait(false);
    }

    /// <summary>Completes when the bring-up and the loops have ended, after the node was told to stop.</summary>
    public async Task WaitForEndAsync()
    {
        // The bring-up starts the loops, so it is awaited first.
        await _running.ConfigureAwait(false);
        await _loops.ConfigureAwait(false);
    }

    private async Task RunAsync(CancellationToken cancellationToken)
    {
        ClusterState record = await core.Metadata.Formed.ConfigureAwait(false);
        if (core.Directory.Identity.ClusterId != record.ClusterId)
            core.Directory.SetClusterId(record.ClusterId);
        if (!core.IsClient)
            WarnOfOtherSettings(core.Metadata.State);
        LocalMembership membership = core.Metadata.Membership;
        if (_upgrade.IsNeeded)
            membership.Note(ServingFinding.OldFeatureLevel);
        await _upgrade.WaitForUnsupportedNodesAsync(cancellationToken).ConfigureAwait(false);
        HashSet<ReplicaId> created = await CreateReplicasAsync(record, cancellationToken).ConfigureAwait(false);
        folders.RemoveOrphans();
        maps.OnState(core.Metadata.State);

        // A data directory that the cluster rejects must neither vote nor serve (R38). This is checked before the groups open, and again
        // afterwards.
        core.ThrowIfRejected();
        IReplicaLog[] logs = [.. core.Directory.Log.Replicas];
        if (_upgrade.IsNeeded)
        {
            // No shard is opened at a level that this build does not serve (R195).
            await OpenAllAsync(logs.Where(log => ShardOf(log) == ShardId.Metadata)).ConfigureAwait(false);
            await _upgrade.RaiseAsync(cancellationToken).ConfigureAwait(false);
            logs = Array.FindAll(logs, log => ShardOf(log) != ShardId.Metadata);
        }

        membership.Note(ServingFinding.LevelRaised);
        maps.Of(core.Metadata.State);
        await OpenAllAsync(logs).ConfigureAwait(false);
        _loops = startLoops(record);
        membership.Note(ServingFinding.ReplicasOpen);

        async Task OpenAllAsync(IEnumerable<IReplicaLog> some)
        {
            await Task.WhenAll(some.Select(log => OpenAsync(log, record, created.Contains(log.Replica), cancellationToken)))
                .ConfigureAwait(false);
            if (core.Metadata.Rejection is { } rejection)
                core.Raft.FailAll(rejection);
            core.ThrowIfRejected();
        }
    }

    private ShardId ShardOf(IReplicaLog log) => ReplicaDescriptor.Decode(core.Directory.Log.GetDescriptor(log.Replica).Span).Shard;

    private async Task OpenAsync(IReplicaLog log, ClusterState record, bool isNew, CancellationToken cancellationToken)
    {
        ShardId shard = ShardOf(log);
        try
        {
            await replicas.OpenAsync(log, record, isNew, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (shard != ShardId.Metadata && ReplicaFaults.IsLossOfFiles(error)
            && RaftConfiguration.Decode(log.LastConfiguration.Configuration.Span).Members.Any(member => member.Replica != log.Replica))
        {
            faults.Note(shard, log.Replica, error);
        }
    }

    /// <summary>Creates the logs of the replicas that the formation record assigns to this node and that it has never had (R40).</summary>
    private async Task<HashSet<ReplicaId>> CreateReplicasAsync(ClusterState record, CancellationToken cancellationToken)
    {
        List<HostedReplica> missing = [];
        // A later state names members that are already active, and an empty replica must not impersonate one. A joining node gets its
        // replicas through placement instead.
        if (record.Version != ClusterState.FormationVersion)
            return [];
        foreach (HostedReplica hosted in record.ReplicasOn(core.NodeId))
        {
            if (!core.Directory.Log.WasCreated(hosted.Replica))
                missing.Add(hosted);
        }

        if (missing.Count > 0)
            EncryptedNodes.CheckJoin(record, core.NodeId, hasKey: core.Keys is not null);

        // The logs are created in parallel, so that one fsync makes them all durable.
        await Task.WhenAll(missing.Select(async hosted =>
            await core.Directory.Log.CreateReplicaAsync(hosted.Replica, hosted.EncodeDescriptor(), hosted.EncodeConfiguration(),
                cancellationToken).ConfigureAwait(false))).ConfigureAwait(false);
        return [.. missing.Select(static hosted => hosted.Replica)];
    }

    private void WarnOfOtherSettings(ClusterState state)
    {
        ClusterSettings stored = state.Settings;
        ShardForgeConfig given = core.Config;
        WarnOf(nameof(given.ShardCount), given.ShardCount, stored.ShardCount);
        WarnOf(nameof(given.PartitionRule), given.PartitionRule, stored.PartitionRule);
        if (!WarnOfChanged(nameof(given.HistoryWindow), given.HistoryWindow, ClusterSetting.HistoryWindow))
            WarnOf(nameof(given.HistoryWindow), given.HistoryWindow, stored.HistoryWindow);
        if (!WarnOfChanged(nameof(given.ReplicationFactor), given.ReplicationFactor ?? state.ReplicationFactor,
            ClusterSetting.ReplicationFactor))
            WarnOf(nameof(given.ReplicationFactor), given.ReplicationFactor ?? stored.ReplicationFactor, stored.ReplicationFactor);
        WarnOfChanged(nameof(given.OperationTimeout), given.OperationTimeout, ClusterSetting.OperationTimeout);
        WarnOfChanged(nameof(given.MaxShardBytes), given.MaxShardBytes, ClusterSetting.MaxShardBytes);
        WarnOfChanged(nameof(given.MoveBytesPerSecond), given.MoveBytesPerSecond, ClusterSetting.MoveBytesPerSecond);

        // Returns false if the setting has not been changed at run time.
        bool WarnOfChanged<T>(string setting, T value, ClusterSetting<T> changed)
        {
            if (state.ChangedSettings.Find(changed.Name)?.Value is not { } counts)
                return false;
            if (changed.Show(value) is var shown && shown != counts)
                core.Logger.LogChangedSetting(core.NodeId, setting, shown, changed.Name, counts);
            return true;
        }
    }

    private void WarnOf<T>(string setting, T given, T stored)
        where T : notnull
    {
        if (!given.Equals(stored))
            core.Logger.LogOtherSetting(core.NodeId, setting, given.ToString()!, stored.ToString()!);
    }

    private async Task RunWhenFormedAsync()
    {
        try
        {
            while (core.Metadata.Membership.State == ServingState.InDoubt)
            {
                await Task.Delay(ClusterCheck.PauseAtStart, core.Stopping).ConfigureAwait(false);
                await core.Check.TryResumeAsync(core.Stopping).ConfigureAwait(false);
            }

            await core.Metadata.Formed.WaitAsync(core.Stopping).ConfigureAwait(false);
            await RunAsync(core.Stopping).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // The error is reported to callers that wait for readiness; operations keep waiting until their deadlines.
            if (!core.Stopping.IsCancellationRequested)
                core.Logger.LogNotBroughtUp(core.NodeId, error);
            core.Metadata.Membership.Note(ServingFinding.StartFailed, error);
        }
    }
}
