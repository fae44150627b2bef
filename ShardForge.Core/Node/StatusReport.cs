using System.Diagnostics;
using System.Net;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;
using ShardForge.Node.Monitoring;
using ShardForge.Routing;
using ShardForge.Transactions.History;

namespace ShardForge.Node;

/// <summary>Builds the cluster status and the list of problems, for the status API, error messages and the log.</summary>
internal sealed class StatusReport(
    NodeCore core, ShardMaps maps, OpenReplicas open, ReplicaFaults faults, Router router, Readiness readiness, SnapshotWatch snapshots,
    WrittenBytes written, ClusterProblems clusterProblems, UpgradeWatch upgrade)
{
    private const int ProblemsDescribedMax = 4;
    private static readonly TimeSpan s_describedFor = TimeSpan.FromMilliseconds(250), s_describedPerShard = TimeSpan.FromMilliseconds(2);
    // The copies of a deployment may start a minute apart, which deserves no warning.
    private const int StartLooksMax = 12;

    private static readonly TimeSpan s_firstLook = TimeSpan.FromSeconds(2), s_nextLook = TimeSpan.FromSeconds(5),
        s_saidAgain = TimeSpan.FromMinutes(5);

    private readonly Lock _describing = new();
    private Causes? _causes;                // under the lock

    /// <summary>Describes the current problems that can keep a call from being answered, for error messages and the log.</summary>
    public string DescribeProblems() => Describe(FindCauses());

    /// <summary>Describes why a shard may not answer. Problems of other shards, and of nodes that it does not need, are left out.</summary>
    public string DescribeProblemsOf(ShardId shard)
    {
        if (core.Metadata.Current is not { } state || state.FindGroup(shard) is not { } group)
            return DescribeProblems();
        if ((DescribeMinority(state, shard, group) ?? DescribeMinority(state, ShardId.Metadata, state.MetadataGroup)) is { } minority)
            return minority;

        // A node that is merely gone leaves the shard its majority, so it is no cause.
        return Describe([.. FindCauses().Where(problem => problem.Kind != HealthProblemKinds.NodeGone && (problem.Shards.Count > 0
            ? problem.Shards.Contains(shard.Value) || problem.Shards.Contains(ShardId.Metadata.Value)
            : problem.Node is null || core.IsThisNode(problem.Node) || group.IsOn(problem.Node)))]);
    }

    private string? DescribeMinority(ClusterState state, ShardId shard, GroupInfo group)
    {
        string[] gone = [.. group.Replicas.Select(static replica => replica.NodeId).Where(node => !core.IsReachable(node))];
        if (gone.Length == 0 || clusterProblems.Links.ReachesMajority(state, group))
            return null;
        string why = Describe([.. FindCauses()
            .Where(problem => problem.Kind == HealthProblemKinds.NodeGone && gone.Contains(problem.Node, StringComparer.Ordinal))]);
        return $"{ProblemText.Subject([shard.Value], "has", "have")} no majority, because {gone.Length} of its {group.Replicas.Count} "
            + $"replicas cannot be reached: {string.Join(", ", gone.Order(StringComparer.Ordinal))}. {why}".TrimEnd();
    }

    private static string Describe(HealthProblem[] problems) =>
        string.Join(' ', problems.Take(ProblemsDescribedMax).Select(static problem => problem.Text))
        + (problems.Length > ProblemsDescribedMax ? $" And {problems.Length - ProblemsDescribedMax} more." : "");

    // Many calls ask at once in an outage, and each status looks at every shard. So one caller builds the list, and it is kept for a time
    // that grows with the number of shards.
    private HealthProblem[] FindCauses()
    {
        TimeSpan life = s_describedFor + (s_describedPerShard * (maps.Current?.Shards.Count ?? 0));
        lock (_describing)
        {
            if (_causes is not { } known || Stopwatch.GetElapsedTime(known.At) >= life)
                _causes = new Causes([.. GetOfDatabase().ProblemDetails.Where(CanStopCalls)], Stopwatch.GetTimestamp());
            return _causes.Problems;
        }
    }

    private static bool CanStopCalls(HealthProblem problem) => problem.Kind
        is HealthProblemKinds.NotMember or HealthProblemKinds.OtherCluster or HealthProblemKinds.NodeGone or HealthProblemKinds.NodeSilent
        or HealthProblemKinds.LinkDown or HealthProblemKinds.NoLeader or HealthProblemKinds.ReplicaStopped
        or HealthProblemKinds.LogsDiverged or HealthProblemKinds.DiskFull or HealthProblemKinds.DiskFailing
        or HealthProblemKinds.DiskMissing or HealthProblemKinds.WritesRefused or HealthProblemKinds.ColdStorage
        or HealthProblemKinds.Overloaded || problem is { Kind: HealthProblemKinds.Version, Severity: ClusterHealth.Unhealthy };

    /// <summary>
    /// Periodically logs what the node is waiting for while it is not a member or some shard has no leader. A brief election is not logged.
    /// </summary>
    public Task RunAsync()
    {
        (int looks, long saidAt, bool isStarting, TimeSpan pause) = (1, 0, true, s_firstLook);
        return core.Tasks.RepeatAsync(new("readiness logging", () => pause, LookAsync), core.Stopping);

        Task LookAsync()
        {
            pause = s_nextLook;
            bool isUp = core.BroughtUp.IsCompletedSuccessfully && maps.Current is not null;
            if (isUp && maps.Current!.Shards.All(
                shard => router.GetLeader(shard.Shard) is not null || clusterProblems.Links.IsRelayed(shard.Shard, out _)))
            {
                looks = 0;
                (saidAt, isStarting) = (0, false);
            }
            else if (isStarting && looks < StartLooksMax)
            {
                if (++looks == 2 && DescribeProblems() is var problems)
                    core.Logger.LogWaitsAtStart(core.NodeId, problems);
            }
            else if (++looks >= 2 && (saidAt == 0 || Stopwatch.GetElapsedTime(saidAt) > s_saidAgain))
            {
                saidAt = Stopwatch.GetTimestamp();
                core.Logger.LogWaits(core.NodeId, DescribeProblems());
            }

            return Task.CompletedTask;
        }
    }

    public ClusterStatus Get() => core.Services.AddTo(GetOfDatabase(), core.IsReachable);

    private ClusterStatus GetOfDatabase()
    {
        List<HealthProblem> problems = [];
        if (core.Metadata.Rejection is { } rejection)
        {
            problems.Add(HealthProblem.Unhealthy(HealthProblemKinds.NotMember, core.NodeId, rejection.Message,
                "Stop the node, and correct its configuration or its data directory."));
        }

        if (ServingRules.IsStarting(core.Metadata.Membership.State) && core.Unsupported.Describe(core.NodeId) is { } cause)
            problems.Add(HealthProblem.Unhealthy(HealthProblemKinds.Version, core.NodeId, cause, UnsupportedNodes.Remedy));
        if (core.Metadata.Current is not { } state)
        {
            if (problems.Count == 0)
            {
                problems.Add(core.Check.Wait ?? HealthProblem.Unhealthy(HealthProblemKinds.NotMember, core.NodeId,
                    string.Join(' ', core.Metadata.MembershipWaits.Prepend($"Node {core.NodeId} is not a member of a formed cluster yet.")),
                    "Start the nodes in StorageNodes, Members or Join, and check that they can reach each other."));
            }

            problems.AddRange(core.Check.FindProblems());
            return With(problems, new ClusterStatus { NodeId = core.NodeId, ClusterName = core.Config.ClusterName });
        }

        LeaderRanks ranks = LeaderRanks.Of(state);
        NodeStatus[] nodes = [.. state.Nodes.Where(static node => !node.IsRemoved).Select(node => StatusOf(node, ranks))];
        ShardGroupStatus metadata = StatusOf(ShardId.Metadata, SlotRange.All, state.MetadataGroup);
        ShardGroupStatus[] shards = [.. state.Shards.Select(shard => StatusOf(shard.Shard, shard.Slots, shard.Group))];
        List<int> leaderless = [.. shards.Where(static shard => shard.LeaderNodeId is null).Select(static shard => shard.ShardId)];

        // A node without a replica of the metadata group does not know its leader, but can tell if there can be none.
        if (open.FindGroup(ShardId.Metadata) is null
            ? !clusterProblems.Links.ReachesMajority(state)
            : metadata.LeaderNodeId is null && !clusterProblems.Links.IsRelayed(ShardId.Metadata, out _))
            leaderless.Insert(0, metadata.ShardId);
        problems.AddRange(clusterProblems.Find(state, leaderless));
        if (readiness.IsOracleMissed)
        {
            string members = string.Join(", ", state.MetadataGroup.Replicas.Select(static replica => replica.NodeId));
            problems.Add(HealthProblem.Unhealthy(HealthProblemKinds.NoLeader, node: null,
                $"The metadata group, on {members}, gives node {core.NodeId} no timestamps.", "Bring back a majority of those nodes."));
        }

        bool isReady = core.Metadata.Membership.State == ServingState.Serving
            && !nodes.Any(static node => node is { IsLocal: true, IsDraining: true })
            && !problems.Exists(static each =>
                each is { Kind: HealthProblemKinds.CatchingUp or HealthProblemKinds.NoLeader, Severity: ClusterHealth.Unhealthy });
        return With(problems, new ClusterStatus
        {
            NodeId = core.NodeId,
            ClusterName = state.ClusterName,
            ClusterId = state.ClusterId,
            Version = (long)state.Version,
            FeatureLevel = state.FeatureLevel,
            Recommendations = [.. upgrade.Recommend(state), .. clusterProblems.FindAdvice(state), .. SecurityAdvice.For(core.Config)],
            Nodes = nodes,
            ClientNodes = [.. core.Metadata.ClientNodes.Nodes.Select(node => core.IsClient ? StatusOf(node, ranks)
                : StatusOf(node, ranks) with { IsConnected = core.Network.Clients.Find(node.NodeId) is not null })],
            Shards = shards,
            Metadata = metadata,
            IsReady = isReady,
            ClockOffset = core.Metadata.ClockOffset,
            OldestSnapshotAge = snapshots.Look().OldestAge,
            Holds = DescribeHolds(state, core.Metadata.ClusterTime),
        });
    }

    private ClusterStatus With(List<HealthProblem> problems, ClusterStatus status) => status with
    {
        Recommendations = core.Config.LoggerFactory is not null ? status.Recommendations :
        [
            .. status.Recommendations,
            $"Node {core.NodeId} was opened without a logger, so its warnings and errors are written nowhere. Set "
                + "ShardForgeConfig.LoggerFactory, or open the node with the host's AddShardForge.",
        ],
        Health = problems.Select(static problem => problem.Severity).DefaultIfEmpty(ClusterHealth.Healthy).Max(),
        Problems = problems.ConvertAll(static problem => problem.ToString()),
        ProblemDetails = problems,
    };

    // An expired hold retains nothing, but stays in the list until the list next changes.
    private HoldStatus[] DescribeHolds(ClusterState state, DateTimeOffset now) =>
        [.. state.Holds.Where(hold => hold.Kind != HoldKind.Notice && hold.Expires.Time > now).Select(Describe)];

    private HoldStatus Describe(HistoryHold hold) =>
        new(hold.Name, hold.Reason, hold.Kind == HoldKind.History, hold.At.Time, hold.Expires.Time, hold.Owner)
        {
            Bytes = hold.Kind == HoldKind.History ? written.Since(hold.At.Time) : 0,
        };

    private NodeStatus StatusOf(NodeInfo node, LeaderRanks ranks)
    {
        bool isLocal = core.IsThisNode(node.NodeId);
        EndPoint? address = (isLocal ? core.Network.ListenEndPoint : null) ?? EndPointText.Parse(node.Address);
        return new NodeStatus(node.NodeId, address, isLocal, core.IsReachable(node.NodeId))
        {
            Labels = NodeLabels.Read(node.Labels),
            Gateways = isLocal ? core.Gateways.GetOwnAddresses() : core.Gateways.GetAddressesOf(node.NodeId),
            IsDraining = node.IsLeaving || ranks.IsDrained(node.NodeId),
        };
    }

    private string? LeaderOf(ShardId shard, GroupInfo group, RaftStatus? local)
    {
        if (shard == ShardId.Metadata)
            return local?.Leader is { } id ? group.NodeOf(id) : null;

        // Unless the local replica follows it, the leader comes from the router's cache, which may name a node that has gone since.
        string? leader = router.GetLeader(shard);
        if (local?.Leader is null && clusterProblems.Links.IsRelayed(shard, out string? relayed))
            return relayed ?? leader;
        return leader is null || local?.Leader is not null || core.IsReachable(leader) ? leader : null;
    }

    private ShardGroupStatus StatusOf(ShardId shard, SlotRange slots, GroupInfo group)
    {
        RaftStatus? local = open.FindGroup(shard)?.Status;
        string? leader = LeaderOf(shard, group, local), fault = faults.WhyStopped(shard);
        ReplicaStatus[] replicas = [.. group.Replicas.Select(replica => new ReplicaStatus(
            (long)replica.Replica.Value,
            replica.NodeId,
            leader is not null && string.Equals(replica.NodeId, leader, StringComparison.Ordinal),
            string.Equals(replica.NodeId, core.NodeId, StringComparison.Ordinal) ? fault : null)
        {
            TransactionRecords = core.IsThisNode(replica.NodeId) ? open.FindShard(shard)?.RecordCount : null,
        })];
        return new ShardGroupStatus(shard.Value, slots.First, slots.Last, (long)group.Epoch.Value, leader, local?.Term.Value ?? 0,
            replicas);
    }

    private sealed record Causes(HealthProblem[] Problems, long At);
}
