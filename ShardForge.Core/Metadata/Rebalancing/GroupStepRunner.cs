using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// Carries out the recorded placement steps of the groups that this node leads: membership changes, splits and leadership transfers.
/// </summary>
/// <remarks>
/// <see cref="GroupSteps"/> decides a group's next step, and <see cref="PlacementLoop"/> gives the overview. A single loop starts the
/// steps. Each group runs one at a time, and a slow step does not delay other groups.
/// </remarks>
/// <param name="options">The node's options.</param>
/// <param name="known">The latest cluster state, which holds the steps.</param>
/// <param name="client">Records a step's completion in the metadata group.</param>
/// <param name="findGroup">Finds a shard's open Raft group on this node.</param>
/// <param name="split">Splits a shard that this node leads, and returns true if the split is committed.</param>
/// <param name="mayLead">Tells whether a node's disk and files let it lead a shard. If null, every node may lead.</param>
/// <param name="stop">Cancelled when the node stops.</param>
internal sealed class GroupStepRunner(
    MetadataOptions options, KnownClusterState known, MetadataClient client, Func<ShardId, IRaftGroup?> findGroup,
    Func<ShardSplit, ShardInfo, CancellationToken, Task<bool>> split, Func<string, ShardId, bool>? mayLead, CancellationToken stop)
{
    /// <summary>
    /// The timeout after which a step is restarted. The limit far exceeds the time to copy the largest shard, because each attempt copies
    /// from the start.
    /// </summary>
    private static readonly TimeSpan s_stepLimit = TimeSpan.FromHours(12);

    /// <summary>The timeout of a step that copies no data, such as removing a stray member.</summary>
    private static readonly TimeSpan s_takeOutLimit = TimeSpan.FromSeconds(15);

    /// <summary>The interval between attempts to transfer leadership to the preferred replica.</summary>
    private static readonly TimeSpan s_preferenceInterval = TimeSpan.FromSeconds(2);

    /// <summary>
    /// The most leadership transfers that start in one second. Each is an election, and a node that returns is owed hundreds of them.
    /// </summary>
    private const int TransfersPerSecond = 8, TransfersPerSecondWhenBusy = 1;

    private static readonly TimeSpan s_lookInterval = TimeSpan.FromMilliseconds(250), s_recheckInterval = TimeSpan.FromMilliseconds(500);

    private readonly Dictionary<ShardId, Task> _running = [];
    private readonly Dictionary<ShardId, long> _ledSince = [];
    private long _secondBegunAt;
    private int _transfersInSecond;

    public async Task RunAsync()
    {
        try
        {
            while (true)
            {
                ClusterState state = known.State;
                Look(ShardId.Metadata, state.MetadataGroup, null);
                foreach (ShardInfo shard in state.Shards)
                    Look(shard.Shard, shard.Group, shard);

                // A single node has nothing to do that the state does not announce.
                TimeSpan pause = state.HasSeveralNodes || _running.Count > 0 ? s_lookInterval : s_recheckInterval;
                await known.NextRoundAsync(state.Version, pause).ConfigureAwait(false);
            }
        }
        finally
        {
            await Task.WhenAll(_running.Values).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Starts the next step of one group, if this node leads it and none is running.</summary>
    private void Look(ShardId shard, GroupInfo group, ShardInfo? info)
    {
        if (_running.TryGetValue(shard, out Task? running))
        {
            if (!running.IsCompleted)
                return;
            _running.Remove(shard);
        }

        if (findGroup(shard) is not { Status: { IsLeader: true } status } raft)
            _ledSince.Remove(shard);
        else if (info?.Split is { } recorded)
            _running.Add(shard, RunStepAsync(s_stepLimit, limit => SplitAsync(recorded, info, limit)));
        else if (GroupSteps.Next(known.State, shard, group, status.Members, raft.LocalReplica, client.IsReachable) is { } step)
            _running.Add(shard,
                RunStepAsync(step is ApplyChangeStep ? s_stepLimit : s_takeOutLimit, limit => StepAsync(shard, step, raft, status, limit)));
        else if (group.Change is null && info is not null && ShouldTransferLeadership(info, raft, status))
            _running.Add(shard, MetadataLoop.RunAsync(options, () => TransferToPreferredAsync(info, raft), stop));
    }

    /// <summary>Runs a step, and abandons it if it times out or its replica is closed. The next pass decides again what to do.</summary>
    private Task RunStepAsync(TimeSpan stepLimit, Func<CancellationToken, Task> run) => MetadataLoop.RunAsync(options, async () =>
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(stop);
        limit.CancelAfter(stepLimit);
        try
        {
            await run(limit.Token).ConfigureAwait(false);
        }
        catch (Exception error)
            when (error is ObjectDisposedException || (error is OperationCanceledException && !stop.IsCancellationRequested))
        {
        }
    }, stop);

    private async Task SplitAsync(ShardSplit recorded, ShardInfo shard, CancellationToken cancellationToken)
    {
        if (await TrackAsync("shard split", $"into shard {recorded.Child}", shard.Shard, () => split(recorded, shard, cancellationToken))
            .ConfigureAwait(false))
            await client.ProposeAsync(new EndSplitCommand(shard.Shard, recorded.Child), cancellationToken).ConfigureAwait(false);
    }

    private async Task StepAsync(ShardId shard, GroupStep step, IRaftGroup raft, RaftStatus status, CancellationToken cancellationToken)
    {
        switch (step)
        {
            case ApplyChangeStep { Change: { Kind: MemberChange.Remove } leaving } when leaving.Replica.Replica == raft.LocalReplica
                && status.Members.Count > 1:
                await raft.TransferLeadershipAsync(null, cancellationToken).ConfigureAwait(false);
                break;
            case ApplyChangeStep { Change: var change }:
                await ChangeMemberAsync(shard, change, raft, status, cancellationToken).ConfigureAwait(false);
                break;
            case RemoveMemberStep { Member: var member }:
                await raft.ChangeMemberAsync(status.Term, member, MemberChange.Remove, cancellationToken).ConfigureAwait(false);
                break;
            case RecordStep { Command: var command }:
                await client.ProposeAsync(command, cancellationToken).ConfigureAwait(false);
                break;
        }
    }

    private async Task ChangeMemberAsync(ShardId shard, ReplicaChange change, IRaftGroup raft, RaftStatus status,
        CancellationToken cancellationToken)
    {
        // Cancelled if a newer state has cancelled or replaced this step.
        using CancellationTokenSource outdated = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        string detail = $"{(change.Kind == MemberChange.Add ? "to" : "off")} node {change.Replica.NodeId}";
        Task<bool> changing = TrackAsync(
            "replica move", detail, shard, () => raft.ChangeMemberAsync(status.Term, change.Replica, change.Kind, outdated.Token).AsTask());
        Task replaced = known.WaitForAsync(state => state.FindGroup(shard)?.Change != change, outdated.Token).AsTask();
        await Task.WhenAny(changing, replaced).ConfigureAwait(false);
        await outdated.CancelAsync().ConfigureAwait(false);
        if (await changing.ConfigureAwait(false))
        {
            ReplicaId changed = change.Replica.Replica;
            MetadataCommand end = change.Kind == MemberChange.Add ? new EndAddCommand(shard, changed)
                : new EndChangeCommand(shard, changed);
            await client.ProposeAsync(end, cancellationToken).ConfigureAwait(false);
        }
    }

    private Task<bool> TrackAsync(string name, string detail, ShardId shard, Func<Task<bool>> step) =>
        options.Tasks.RunAsync(name, detail, shard.Value, async job =>
        {
            bool isDone = await step().ConfigureAwait(false);
            job.Error = isDone ? null : "The step did not complete. The shard's leader repeats it.";
            return isDone;
        });

    /// <summary>
    /// Whether to transfer leadership now: another replica is preferred and reachable, and enough time has passed that leadership does not
    /// flap.
    /// </summary>
    private bool ShouldTransferLeadership(ShardInfo shard, IRaftGroup raft, RaftStatus status)
    {
        if (shard.PreferredLeader == raft.LocalReplica || !status.Members.Any(member => member.Replica == shard.PreferredLeader))
            return false;
        long now = Stopwatch.GetTimestamp();
        if (_ledSince.TryAdd(shard.Shard, now) || Stopwatch.GetElapsedTime(_ledSince[shard.Shard], now) < s_preferenceInterval)
            return false;
        if (Stopwatch.GetElapsedTime(_secondBegunAt, now).TotalSeconds >= 1)
            (_secondBegunAt, _transfersInSecond) = (now, 0);
        if (_transfersInSecond >= (options.IsBusy() ? TransfersPerSecondWhenBusy : TransfersPerSecond))
            return false;
        _ledSince[shard.Shard] = now;
        if (shard.Group.NodeOf(shard.PreferredLeader) is not { } nodeId || !client.IsReachable(nodeId)
            || mayLead?.Invoke(nodeId, shard.Shard) == false)
            return false;
        _transfersInSecond++;
        return true;
    }

    private async Task TransferToPreferredAsync(ShardInfo shard, IRaftGroup raft)
    {
        try
        {
            if (await raft.TransferLeadershipAsync(shard.PreferredLeader, stop).ConfigureAwait(false))
                MetadataLog.HandedOver(options.Logger, options.NodeId, shard.Shard, shard.PreferredLeader);
        }
        catch (ObjectDisposedException)
        {
            // The replica was closed.
        }
    }
}
