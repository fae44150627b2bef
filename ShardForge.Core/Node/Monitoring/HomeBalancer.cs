using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;

namespace ShardForge.Node.Monitoring;

/// <summary>On the metadata group's leader, collects the load of the homes and does what <see cref="HomeLeaderPlanner"/> decides.</summary>
/// <remarks>Nothing is stored. The next leader reads the homes from the catalog, and the load from the nodes' health reports.</remarks>
internal sealed class HomeBalancer(NodeCore core, OpenReplicas replicas, NodeMonitor monitor, SqlEngine sql)
{
    public const string TaskName = "leader placement";

    // A move has to be wanted for longer than one sample of the load, so that a burst moves nothing.
    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1), s_patience = TimeSpan.FromSeconds(6);
    private static readonly TimeSpan s_catalogLife = TimeSpan.FromSeconds(10);

    private volatile ClusterLoad? _load;
    private long _catalogReadAt;
    private long? _wantedSince;

    /// <summary>The load as of the last round, or null if this node has not led the metadata group for a round yet.</summary>
    public ClusterLoad? Load => _load;

    public Task RunAsync() =>
        core.Tasks.RepeatAsync(new(TaskName, s_round, RunRoundAsync) { IsExpected = RecurringTask.IsOutage }, core.Stopping);

    private async Task RunRoundAsync()
    {
        if (replicas.FindGroup(ShardId.Metadata) is { Status.IsLeader: true } && core.Metadata.State.Nodes.Count > 1)
            await MoveAsync(_load = await CollectAsync().ConfigureAwait(false)).ConfigureAwait(false);
        else
            (_load, _wantedSince) = (null, null);
    }

    private async Task<ClusterLoad> CollectAsync()
    {
        if (_load is null || Stopwatch.GetElapsedTime(_catalogReadAt) > s_catalogLife)
        {
            // Replicas have to be balanced while the catalog's shard is down too, so a failure leaves the last known homes in use.
            using Deadline deadline = core.StartDeadline(CancellationToken.None);
            Task reading = sql.Catalogs.ReadLatestAsync(sql.Client, deadline.Token).AsTask();
            await reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _catalogReadAt = Stopwatch.GetTimestamp();
        }

        if (sql.Catalogs.Versions.Last?.Item2 is not { } catalog)
            return ClusterLoad.None;
        Dictionary<string, NodeWork> nodes = new(StringComparer.Ordinal) { [core.NodeId] = monitor.GetHealth().Work! };
        foreach (NodeInfo node in core.Metadata.State.NodesExcept(core.NodeId))
        {
            if (monitor.Peers.Of(node.NodeId)?.Work is { } work)
                nodes[node.NodeId] = work;
        }

        return new ClusterLoad([.. catalog.Databases.All.Select(database => Homes.Of(catalog, database)).OfType<SlotRange>()], nodes);
    }

    private async Task MoveAsync(ClusterLoad load)
    {
        if (load.Homes.Count == 0)
            return;
        ClusterState state = core.Metadata.State;
        HomeLeaderPlanner planner = new(state, load, (node, shard) => core.IsReachable(node) && monitor.Evacuation.MayLead(node, shard));
        PreferLeaderCommand[] moves = planner.PlanLeaders();
        string? oracle = planner.PlanOracle(core.NodeId);
        if (moves.Length == 0 && oracle is null)
        {
            _wantedSince = null;
            return;
        }

        if (Stopwatch.GetElapsedTime(_wantedSince ??= Stopwatch.GetTimestamp()) < s_patience)
            return;
        _wantedSince = null;
        using Deadline deadline = core.StartDeadline(CancellationToken.None);
        foreach (PreferLeaderCommand move in moves)
        {
            MetadataOutcome outcome = await core.Metadata.ProposeAsync(move, deadline.Token).ConfigureAwait(false);
            MetadataLog.Placed(core.Logger, core.NodeId, move.ToString(), outcome);
        }

        if (moves.Length == 0 && state.MetadataGroup.ReplicaOn(oracle!) is { } heir && replicas.FindGroup(ShardId.Metadata) is { } group
            && await group.TransferLeadershipAsync(heir.Replica, deadline.Token).ConfigureAwait(false))
        {
            MetadataLog.HandedOver(core.Logger, core.NodeId, ShardId.Metadata, heir.Replica);
        }
    }
}
