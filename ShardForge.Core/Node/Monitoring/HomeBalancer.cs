using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;

namespace ShardForge.Node.Monitoring;

/// <summary>
/// On the metadata group's leader, collects the load, and does what <see cref="SplitPlanner"/> and <see cref="LoadPlanner"/> decide.
/// </summary>
/// <remarks>The next leader reads the homes from the catalog, and the load from the nodes' health reports.</remarks>
internal sealed class HomeBalancer(NodeCore core, OpenReplicas replicas, NodeMonitor monitor, SqlEngine sql)
{
    public const string TaskName = "leader placement";

    // A step has to be wanted for longer than one sample of the load, so that a burst moves nothing.
    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1), s_patience = TimeSpan.FromSeconds(6);
    private static readonly TimeSpan s_catalogLife = TimeSpan.FromSeconds(10), s_narrowingPause = TimeSpan.FromMinutes(5);

    private readonly Dictionary<Step, long> _wantedSince = [];
    private readonly HomeNarrowing _narrowing = new(core, sql);
    private SteadyLoad? _steady;
    private volatile ClusterLoad? _load;
    private Task _narrowed = Task.CompletedTask;
    private long _catalogReadAt;

    private enum Step
    {
        Split,
        Move,
        Release,
        Narrow,
        Oracle,
        Advice,
    }

    /// <summary>The load as of the last round, or null if this node has not led the metadata group for a round yet.</summary>
    public ClusterLoad? Load => _load;

    public async Task RunAsync()
    {
        await core.Tasks.RepeatAsync(new(TaskName, s_round, RunRoundAsync) { IsExpected = RecurringTask.IsOutage }, core.Stopping)
            .ConfigureAwait(false);
        await _narrowed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    internal static bool HasLasted(long since) => Stopwatch.GetElapsedTime(since) >= s_patience;

    private async Task RunRoundAsync()
    {
        if (replicas.FindGroup(ShardId.Metadata) is not { Status.IsLeader: true } || core.Metadata.State.Nodes.Count < 2)
        {
            (_load, _steady, monitor.Own.Advice) = (null, null, null);
            _wantedSince.Clear();
            return;
        }

        CatalogImage? catalog = await ReadCatalogAsync().ConfigureAwait(false);
        ClusterState state = core.Metadata.State;
        _load = catalog is null ? ClusterLoad.None : (_steady ??= new SteadyLoad()).Smooth(state, Collect(state, catalog));
        if (catalog is not null)
            await ActAsync(new HomeLayout(state, _load), catalog).ConfigureAwait(false);
    }

    private async Task<CatalogImage?> ReadCatalogAsync()
    {
        if (_load is null || Stopwatch.GetElapsedTime(_catalogReadAt) > s_catalogLife)
        {
            // Replicas have to be balanced while the catalog's shard is down too, so a failure leaves the last known homes in use.
            using Deadline deadline = core.StartDeadline(CancellationToken.None);
            Task<CatalogImage> reading = sql.Catalogs.ReadLatestAsync(sql.Client, deadline.Token).AsTask();
            await ((Task)reading).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _catalogReadAt = Stopwatch.GetTimestamp();

            // A cluster that has never run DDL has no version of the catalog.
            if (reading.IsCompletedSuccessfully)
                return await reading.ConfigureAwait(false);
        }

        return sql.Catalogs.Versions.Last?.Item2 ?? (_steady is null ? null : CatalogImage.Empty);
    }

    private ClusterLoad Collect(ClusterState state, CatalogImage catalog)
    {
        Dictionary<string, NodeWork> nodes = new(StringComparer.Ordinal) { [core.NodeId] = monitor.GetHealth().Work };
        foreach (NodeInfo node in state.NodesExcept(core.NodeId))
        {
            if (monitor.Peers.Of(node.NodeId)?.Work is { } work)
                nodes[node.NodeId] = work;
        }

        (DatabaseEntry Database, SlotRange Home)[] homes = [.. Homes.InUse(catalog, state.Shards.Count)];
        return new ClusterLoad(Array.ConvertAll(homes, static each => each.Home), nodes)
        {
            Oracle = core.NodeId,
            IsPlaced = home => SpreadAdvice.IsPlaced(sql.Catalogs.Of(catalog, Array.Find(homes, each => each.Home == home).Database.Id)),
        };
    }

    private async Task ActAsync(HomeLayout layout, CatalogImage catalog)
    {
        LoadPlanner planner = new(layout, (node, shard) => core.IsReachable(node) && monitor.Evacuation.MayLead(node, shard));
        string[] advice = [.. planner.FindOutgrown().Select(home => Advise(home, layout, catalog)).OfType<string>()];
        monitor.Own.Advice = IsDue(Step.Advice, advice.Length > 0) ? advice : null;

        MetadataCommand[] splits = [];
        if (core.Live.MaxShardBytes is { } bytesMax)
        {
            SplitPlanner cuts = new(layout);
            splits = cuts.Plan();
            SlotRange[] crowded =
                [.. cuts.FindCrowded(), .. catalog.Databases.All.Select(static each => each.FormerHome).OfType<SlotRange>()];
            if (IsDue(Step.Narrow, crowded.Length > 0) && _narrowed.IsCompleted
                && !layout.Load.Nodes.Values.Any(static node => node.IsDiskLow))
                _narrowed = NarrowAsync(crowded, bytesMax);
        }

        MetadataCommand[] moves = planner.PlanLeaders() is [_, ..] leaders ? leaders : planner.PlanReplicas();
        ReleaseShardCommand[] releases = planner.PlanReleases();
        bool isUnderWay = layout.FollowsLoad && layout.State.Shards.Any(planner.IsMoving);
        MetadataCommand[] steps =
        [
            .. IsDue(Step.Split, splits.Length > 0, isUnderWay) ? splits : [],
            .. IsDue(Step.Move, moves.Length > 0, isUnderWay) ? moves : [],
            .. IsDue(Step.Release, releases.Length > 0) ? releases : [],
        ];
        using Deadline deadline = core.StartDeadline(CancellationToken.None);
        foreach (MetadataCommand step in steps)
        {
            MetadataOutcome outcome = await core.Metadata.ProposeAsync(step, deadline.Token).ConfigureAwait(false);
            MetadataLog.Placed(core.Logger, core.NodeId, step.ToString(), outcome);
        }

        string? oracle = moves.Length == 0 ? planner.PlanOracle(core.NodeId) : null;
        if (!IsDue(Step.Oracle, oracle is not null))
            return;
        _wantedSince.Remove(Step.Oracle);
        if (layout.State.MetadataGroup.ReplicaOn(oracle!) is { } heir && replicas.FindGroup(ShardId.Metadata) is { } group
            && await group.TransferLeadershipAsync(heir.Replica, deadline.Token).ConfigureAwait(false))
        {
            MetadataLog.HandedOver(core.Logger, core.NodeId, ShardId.Metadata, heir.Replica);
        }
    }

    /// <summary>Whether a kind of step has been wanted for long enough. A series of steps waits only before its first.</summary>
    private bool IsDue(Step step, bool isWanted, bool isUnderWay = false)
    {
        if (!isWanted && !isUnderWay)
            _wantedSince.Remove(step);
        else if (isWanted)
            _wantedSince.TryAdd(step, Stopwatch.GetTimestamp());
        return isWanted && HasLasted(_wantedSince[step]);
    }

    private async Task NarrowAsync(SlotRange[] crowded, long bytesMax)
    {
        // What is left in the way is too large, and measuring that again is not free.
        bool isUnderWay = await _narrowing.MakeWayAsync(crowded, bytesMax, isForSize: false).ConfigureAwait(false);
        await Task.Delay(isUnderWay ? s_patience : s_narrowingPause, core.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private string? Advise(Home home, HomeLayout layout, CatalogImage catalog)
    {
        DatabaseEntry database = Homes.InUse(catalog, layout.State.Shards.Count).First(each => each.Home == home.Slots).Database;
        string name = database.Id.IsDefault ? sql.ClusterName : database.Name;
        return SpreadAdvice.For(sql.Catalogs.Of(catalog, database.Id), name, home.Leader!);
    }
}
