using System.Diagnostics;
using System.Net;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;
using ShardForge.Routing;
using ShardForge.Transactions.History;

namespace ShardForge.Node;

/// <summary>Builds the cluster status and the list of problems, for the status API, error messages and the log.</summary>
internal sealed class StatusReport(
    NodeCore core, ShardMaps maps, OpenReplicas open, ReplicaFaults faults, Router router, Readiness readiness, SnapshotWatch snapshots,
    WrittenBytes written)
{
    private const int ProblemsDescribedMax = 4;
    private static readonly TimeSpan s_describedFor = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan s_firstLook = TimeSpan.FromSeconds(2), s_nextLook = TimeSpan.FromSeconds(5),
        s_saidAgain = TimeSpan.FromMinutes(5);

    // A hold is reported only after this long: a large backup takes hours, and an archive's store may be unreachable for a while.
    private static readonly TimeSpan s_longHold = TimeSpan.FromHours(12);

    private Description? _described;

    /// <summary>
    /// Describes the current problems for error messages and the log. The text is cached briefly, because many calls ask at once in an
    /// outage.
    /// </summary>
    public string DescribeProblems()
    {
        if (Volatile.Read(ref _described) is { } described && Stopwatch.GetElapsedTime(described.At) < s_describedFor)
            return described.Text;
        IReadOnlyList<string> problems = Get().Problems;
        string text = string.Join(' ', problems.Take(ProblemsDescribedMax));
        if (problems.Count > ProblemsDescribedMax)
            text += $" And {problems.Count - ProblemsDescribedMax} more.";
        Volatile.Write(ref _described, new Description(text, Stopwatch.GetTimestamp()));
        return text;
    }

    /// <summary>
    /// Periodically logs what the node is waiting for while it is not a member or some shard has no leader. A brief election is not logged.
    /// </summary>
    public async Task RunAsync()
    {
        int looks = 1;
        long saidAt = 0;
        try
        {
            for (TimeSpan pause = s_firstLook; ; pause = s_nextLook)
            {
                await Task.Delay(pause, core.Stopping).ConfigureAwait(false);
                bool isUp = core.BroughtUp.Task.IsCompletedSuccessfully && maps.Current is not null;
                if (isUp && maps.Current!.Shards.All(shard => router.GetLeader(shard.Shard) is not null))
                {
                    looks = 0;
                    saidAt = 0;
                }
                else if (++looks >= 2 && (saidAt == 0 || Stopwatch.GetElapsedTime(saidAt) > s_saidAgain))
                {
                    saidAt = Stopwatch.GetTimestamp();
                    core.Logger.LogWaits(core.NodeId, DescribeProblems());
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The node stops.
        }
    }

    public ClusterStatus Get()
    {
        List<string> problems = [];
        bool isUnhealthy = false;
        if (core.Metadata.Rejection is { } rejection)
        {
            isUnhealthy = true;
            problems.Add(rejection.Message);
        }

        if (core.Metadata.Current is not { } state)
        {
            problems.Add($"Node {core.NodeId} is not a member of a formed cluster yet.");
            problems.AddRange(core.Metadata.MembershipWaits);
            return new ClusterStatus
            {
                NodeId = core.NodeId,
                ClusterName = core.Config.ClusterName,
                Health = ClusterHealth.Unhealthy,
                Problems = problems,
            };
        }

        List<NodeStatus> nodes = new(state.Nodes.Count);
        bool isDegraded = false;
        foreach (NodeInfo node in state.Nodes)
        {
            if (node.IsRemoved)
                continue;
            bool isLocal = core.IsThisNode(node.NodeId);
            bool isConnected = isLocal || core.Network.IsConnected(node.NodeId);
            EndPoint? address = (isLocal ? core.Network.ListenEndPoint : null) ?? EndPointText.Parse(node.Address);
            nodes.Add(new NodeStatus(node.NodeId, address, isLocal, isConnected) { Labels = NodeLabels.Read(node.Labels) });
            if (!isConnected)
            {
                isDegraded = true;
                problems.Add($"Node {node.NodeId} is not connected{WhyNot(node)}");
            }
        }

        // Outgoing connections carry their own replies, so a node with a wrong advertised address seems to work, although no peer can reach
        // it to give it a replica.
        if (nodes.Exists(static node => node is { IsLocal: false, IsConnected: true })
            && !nodes.Exists(node => !node.IsLocal && core.Network.IsReachedBy(node.NodeId)))
        {
            isDegraded = true;
            problems.Add($"No other node has reached this one, which they are to dial at {core.Own?.Value}. "
                + "Where that stays so, set AdvertisedEndPoint to an address that they can dial.");
        }

        problems.AddRange(PlacementWaits.Describe(state, core.IsReachable));
        ShardGroupStatus metadata = StatusOf(ShardId.Metadata, SlotRange.All, state.MetadataGroup, problems, ref isUnhealthy);
        if (readiness.IsOracleMissed)
        {
            isUnhealthy = true;
            string members = string.Join(", ", state.MetadataGroup.Replicas.Select(static replica => replica.NodeId));
            problems.Add($"The metadata group, on {members}, gives node {core.NodeId} no timestamps.");
        }

        ShardGroupStatus[] shards = new ShardGroupStatus[state.Shards.Count];
        for (int i = 0; i < shards.Length; i++)
            shards[i] = StatusOf(state.Shards[i].Shard, state.Shards[i].Slots, state.Shards[i].Group, problems, ref isUnhealthy);

        TimeSpan clockOffset = core.Metadata.ClockOffset;
        if (ClockOffsetException.IsExcessive(clockOffset))
        {
            isDegraded = true;
            problems.Add(ClockOffsetException.Describe(clockOffset, core.NodeId));
        }

        (TimeSpan? oldestSnapshotAge, string? standsStill) = snapshots.Look();
        if (standsStill is not null)
        {
            isDegraded = true;
            problems.Add(standsStill);
        }

        foreach (HistoryHold notice in state.Holds.Where(static hold => hold.Kind == HoldKind.Notice))
        {
            isDegraded = true;
            problems.Add(notice.Reason);
        }

        HoldStatus[] holds = DescribeHolds(state, core.Config.TimeProvider.GetUtcNow());
        foreach (HoldStatus hold in holds)
        {
            if (hold.KeepsValues && core.Config.TimeProvider.GetUtcNow() - hold.Since > s_longHold)
                problems.Add(
                    $"Every value since {hold.Since:O} is kept for {hold.Reason} ({hold.Name}, until {hold.Expires:O}). The disks fill up "
                    + "meanwhile.");
        }

        return new ClusterStatus
        {
            NodeId = core.NodeId,
            ClusterName = state.ClusterName,
            ClusterId = state.ClusterId,
            Version = (long)state.Version,
            FeatureLevel = state.FeatureLevel,
            Nodes = nodes,
            Shards = shards,
            Metadata = metadata,
            IsReady = core.BroughtUp.Task.IsCompletedSuccessfully
                && Array.TrueForAll(shards, static shard => shard.LeaderNodeId is not null),
            Health = isUnhealthy ? ClusterHealth.Unhealthy : isDegraded ? ClusterHealth.Degraded : ClusterHealth.Healthy,
            Problems = problems,
            ClockOffset = clockOffset,
            OldestSnapshotAge = oldestSnapshotAge,
            Holds = holds,
        };
    }

    // An expired hold retains nothing, but stays in the list until the list next changes.
    private HoldStatus[] DescribeHolds(ClusterState state, DateTimeOffset now) =>
        [.. state.Holds.Where(hold => hold.Kind != HoldKind.Notice && hold.Expires.Time > now).Select(Describe)];

    private HoldStatus Describe(HistoryHold hold) =>
        new(hold.Name, hold.Reason, hold.Kind == HoldKind.History, hold.At.Time, hold.Expires.Time, hold.Owner)
        {
            Bytes = hold.Kind == HoldKind.History ? written.Since(hold.At.Time) : 0,
        };

    /// <summary>Describes why a node is not connected, using the failures at its last known address and at its configured one.</summary>
    private string WhyNot(NodeInfo node)
    {
        EndPoint?[] known = [EndPointText.Parse(node.Address), core.Config.Members.GetValueOrDefault(node.NodeId)];
        IEnumerable<EndPoint> addresses = known.OfType<EndPoint>().Distinct();
        string[] failures = [.. addresses.Select(core.Network.FailureAt).OfType<Exception>().Select(static failure => failure.Message)];
        return failures.Length > 0 ? $": {string.Join(' ', failures)}" : ".";
    }

    private ShardGroupStatus StatusOf(ShardId shard, SlotRange slots, GroupInfo group, List<string> problems, ref bool isUnhealthy)
    {
        RaftStatus? local = open.FindGroup(shard)?.Status;
        string? leader = shard == ShardId.Metadata
            ? local?.Leader is { } id ? group.NodeOf(id) : null
            : router.GetLeader(shard);
        string? fault = faults.WhyStopped(shard);
        if (leader is null && (shard != ShardId.Metadata || local is not null))
        {
            isUnhealthy = true;
            problems.Add($"Shard {shard} has no leader that node {core.NodeId} knows of.");
        }

        if (fault is not null)
        {
            isUnhealthy = true;
            problems.Add($"The replica of shard {shard} on node {core.NodeId} has stopped: {fault}");
        }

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

    private sealed record Description(string Text, long At);
}
