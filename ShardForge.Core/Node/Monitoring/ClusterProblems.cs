using System.Net;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;
using ShardForge.Sql.Rows.Feed;

namespace ShardForge.Node.Monitoring;

/// <summary>
/// Builds the list of a cluster's health problems from the metadata, this node's own problems and the reports of the other nodes. Causes
/// come before their effects: first nodes and disks, then shards.
/// </summary>
internal sealed class ClusterProblems(NodeCore core, NodeProblems own, PeerHealth peers, UpgradeWatch upgrade, LinkHealth links)
{
    // A hold is reported only after this long: a large backup takes hours, and an archive's store may be unreachable for a while.
    private static readonly TimeSpan s_longHold = TimeSpan.FromHours(12);
    private static readonly TimeSpan s_longSlotLag = TimeSpan.FromMinutes(15);

    public LinkHealth Links => links;

    /// <param name="state">The cluster state.</param>
    /// <param name="leaderless">The groups of which this node knows no leader, including the metadata group.</param>
    public List<HealthProblem> Find(ClusterState state, IReadOnlyList<int> leaderless)
    {
        List<HealthProblem> reported = CollectReported(state);
        return
        [
            .. FindOfNodes(state, reported), .. reported, .. FindLeaderless(state, leaderless), .. FindOfReplicas(state, reported),
            .. FindOfPlacement(state), .. FindOfHolds(state), .. upgrade.FindProblems(state),
        ];
    }

    /// <summary>Returns what the metadata group's leader recommends for the load. It never affects health.</summary>
    public IReadOnlyList<string> FindAdvice(ClusterState state) => own.Advice
        ?? state.MetadataGroup.Replicas.Select(replica => peers.Of(replica.NodeId)?.Advice).FirstOrDefault(static each => each is not null)
        ?? [];

    private List<HealthProblem> CollectReported(ClusterState state)
    {
        List<HealthProblem> problems = own.Find(state);
        foreach (NodeInfo node in state.NodesExcept(core.NodeId))
        {
            // Another node's problem leaves this node able to serve, so it must not fail this node's readiness check.
            problems.AddRange([.. (peers.Of(node.NodeId)?.Problems ?? [])
                .Where(problem => problem.Node is not null || !problems.Exists(known => known.Kind == problem.Kind && known.Node is null))
                .Select(static problem => problem with { Severity = ClusterHealth.Degraded })]);
        }

        // Each leader reports its own lagging followers, and it takes a stopped one for lagging.
        HashSet<(string?, int)> stopped = StoppedReplicas(problems);
        Merge(HealthProblemKinds.ReplicaLagging, ReplicaLag.Describe, core.IsReachable);
        Merge(HealthProblemKinds.SnapshotNeeded, ReplicaLag.DescribeSnapshots, node => state.FindNode(node) is { IsRemoved: false });
        return problems;

        void Merge(string kind, Func<string, int[], HealthProblem> describe, Func<string, bool> concerns)
        {
            (string, int)[] replicas = [.. problems.Where(problem => problem.Kind == kind && concerns(problem.Node!))
                .SelectMany(static problem => problem.Shards, static (problem, shard) => (problem.Node!, shard))
                .Where(replica => !stopped.Contains(replica))];
            problems.RemoveAll(problem => problem.Kind == kind);
            problems.AddRange(ReplicaLag.ByNode(replicas, describe));
        }
    }

    private IEnumerable<HealthProblem> FindOfNodes(ClusterState state, List<HealthProblem> reported)
    {
        LeaderRanks ranks = LeaderRanks.Of(state);
        HashSet<string> unlisted = NodeListing.FindUnlisted(state, core.IsReachable);
        foreach (NodeInfo node in state.Nodes.Where(static node => !node.IsRemoved))
        {
            string id = node.NodeId;
            bool isToBeEmpty = unlisted.Contains(id) || !state.MayHoldReplicas(node);
            if (isToBeEmpty && state.HasReplicasOn(id))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.Placement, id,
                    $"Node {id} {(unlisted.Contains(id) ? "is not in StorageNodes" : "has no DataDirectory")}, and still has replicas.",
                    "They move by themselves once enough storage nodes with a disk are up. Keep the node running until then.");
            }
            else if (isToBeEmpty && !core.IsReachable(id))
            {
                continue;
            }

            if (!core.IsReachable(id))
            {
                string replaced = DeploymentPlanner.GraceOf(state, node, core.IsReachable) is { } after && state.HasReplicasOn(id)
                    && state.NodesExcept(id).Count() >= state.ReplicationFactor
                    ? $" After {after:c}, its replicas are rebuilt on other nodes if enough are left." : "";

                // Only the leaders that this node reaches report who needs a snapshot.
                string log = state.HasReplicasOn(id)
                    && !reported.Exists(problem => problem.Kind == HealthProblemKinds.SnapshotNeeded && problem.Node == id)
                    && state.Nodes.All(other => other.IsRemoved || other == node || core.IsReachable(other.NodeId))
                    ? " So far no leader expects it to need a snapshot." : "";
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeGone, id, $"Node {id} is not connected{WhyNotConnected(node)}",
                    $"Start it, or repair the network.{log} If it is gone for good, run `shardforge node remove {id}`.{replaced}");
            }
            else if (peers.IsSilent(id))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeSilent, id,
                    $"Node {id} is connected but does not report its health, so its problems are unknown.",
                    "Check its CPU load and its log, and restart it if it hangs.");
            }
            else if (!core.IsThisNode(id) && peers.Of(id) is null)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeSilent, id,
                    $"Node {id} has just connected, and has not reported its health yet.", "Stop no other node until it has.");
            }

            if (node.IsLeaving)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeDraining, id,
                    $"Node {id} is being removed, and its replicas are moving to other nodes.",
                    "Keep it running until it has left the list of nodes. `shardforge tasks` shows the moves.");
            }
            else if (ranks.IsDrained(id))
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.NodeDraining, id,
                    $"Node {id} is drained: it is not ready, and leads no shard that another node can lead.",
                    $"After the maintenance, run `shardforge node drain {id} --end`.");
            }
        }
    }

    /// <summary>Describes why a node is not connected, using the failures at its last known address and at its configured one.</summary>
    private string WhyNotConnected(NodeInfo node)
    {
        EndPoint?[] known = [EndPointText.Parse(node.Address), core.Config.Members.GetValueOrDefault(node.NodeId)];
        string[] failures = [.. known.OfType<EndPoint>().Distinct().Select(core.Network.FailureAt).OfType<Exception>()
            .Select(static failure => ProblemText.Sentence(failure.Message))];
        return failures.Length > 0 ? $": {string.Join(' ', failures)}" : ".";
    }

    // A load balancer takes an unhealthy node's clients away, which helps only if it can serve nobody or another node does better (R273).
    private IEnumerable<HealthProblem> FindLeaderless(ClusterState state, IReadOnlyList<int> leaderless)
    {
        foreach (IGrouping<(bool IsMetadata, bool IsUnhealthy), int> kind in leaderless.GroupBy(Classify))
        {
            int[] shards = [.. kind];
            string effect = kind.Key.IsMetadata ? "Without one, no write gets a timestamp."
                : "Without one, no key of a shard can be read or written.";
            yield return HealthProblem.Unhealthy(HealthProblemKinds.NoLeader, node: null,
                $"{ProblemText.Subject(shards, "has", "have")} no leader that node {core.NodeId} knows of. {effect}",
                "An election takes about a second. If this lasts, bring back a majority of the replicas.") with
            { Shards = shards, Severity = kind.Key.IsUnhealthy ? ClusterHealth.Unhealthy : ClusterHealth.Degraded };
        }

        (bool IsMetadata, bool IsUnhealthy) Classify(int id) => id == ShardId.Metadata.Value ? (true, true)
            : (false, state.FindShard(new ShardId(id)) is { } shard
                && (shard.Slots.Contains(Slot.OfCatalog) || links.IsReachedByOthers(state, shard.Group)));
    }

    private IEnumerable<HealthProblem> FindOfReplicas(ClusterState state, List<HealthProblem> reported)
    {
        HashSet<(string?, int)> stopped = StoppedReplicas(reported);
        HashSet<string?> full = [.. reported.Where(static problem => problem.Kind == HealthProblemKinds.DiskFull)
            .Select(static problem => problem.Node)];
        Dictionary<string, ulong> firstReplicaOn = state.Nodes.Where(node => !node.IsRemoved && core.IsReachable(node.NodeId))
            .ToDictionary(static node => node.NodeId, static node => node.FirstReplica.Value, StringComparer.Ordinal);
        HashSet<string> unlisted = NodeListing.FindUnlisted(state, core.IsReachable);
        NodeInfo[] hosts = [.. state.Nodes.Where(node => node.IsActive && state.MayHoldReplicas(node) && !unlisted.Contains(node.NodeId))];
        (int Working, int Wanted) fewest = (int.MaxValue, 0);
        ClusterHealth ofRefusals = ClusterHealth.Degraded;
        List<int> underReplicated = [], refusing = [];
        foreach (ShardInfo shard in state.Shards)
        {
            int working = 0, withoutRoom = 0;
            foreach (RaftMember replica in shard.Group.Replicas)
            {
                bool hasData = firstReplicaOn.TryGetValue(replica.NodeId, out ulong first) && replica.Replica.Value >= first;
                working += hasData && !stopped.Contains((replica.NodeId, shard.Shard.Value)) ? 1 : 0;
                withoutRoom += full.Contains(replica.NodeId) ? 1 : 0;
            }

            int wanted = state.ReplicasWanted(shard, hosts);
            if (working < wanted)
            {
                underReplicated.Add(shard.Shard.Value);
                fewest = working < fewest.Working ? (working, wanted) : fewest;
            }

            if (withoutRoom > (shard.Group.Replicas.Count - 1) / 2)
            {
                refusing.Add(shard.Shard.Value);
                ofRefusals = shard.Slots.Contains(Slot.OfCatalog) ? ClusterHealth.Unhealthy : ofRefusals;
            }
        }

        if (refusing.Count > 0)
        {
            yield return HealthProblem.Unhealthy(HealthProblemKinds.WritesRefused, node: null,
                $"{ProblemText.Subject(refusing, "refuses", "refuse")} writes, because no majority of replicas has disk space.",
                "Free space on the full disks. Reads still work, and deletes may.") with
            { Shards = refusing, Severity = ofRefusals };
        }

        if (underReplicated.Count > 0)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.TooFewReplicas, node: null,
                $"{ProblemText.Subject(underReplicated, "has", "have")} too few working replicas: "
                + $"as few as {fewest.Working} of {fewest.Wanted}.",
                "Bring back the nodes or replicas that are down, or remove them so that other nodes take their place. "
                + "`shardforge tasks` shows the replicas that are being built.") with
            { Shards = underReplicated };
        }
    }

    private IEnumerable<HealthProblem> FindOfPlacement(ClusterState state)
    {
        foreach (string wait in PlacementWaits.Describe(state, core.IsReachable))
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.Placement, node: null, wait,
                "The move continues by itself when the missing nodes are back or removed.");
        }

        PlacementRules rules = PlacementRules.Of(state);
        if ((rules.WhyUnmet(state) ?? rules.WhyUnmet(state, core.IsReachable)) is { } unmet)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.Placement, node: null, unmet,
                "Add nodes with the right labels, relax the rules, or lower replication.factor.");
        }

        foreach (NodeInfo node in state.Nodes.Where(node => node.IsActive && !rules.Allows(node.Labels)))
        {
            int[] shards = [.. state.Shards.Where(shard => shard.Group.ReplicaOn(node.NodeId) is not null)
                .Select(static shard => shard.Shard.Value)];
            if (shards.Length == 0)
                continue;
            yield return HealthProblem.Degraded(HealthProblemKinds.Placement, node.NodeId,
                $"{ProblemText.Replicas(shards, node.NodeId, "violates", "violate")} the placement rules ({rules}).",
                "A replica moves by itself once a permitted node can take it. `shardforge tasks` shows the moves.") with
            { Shards = shards };
        }
    }

    private IEnumerable<HealthProblem> FindOfHolds(ClusterState state)
    {
        DateTimeOffset now = core.Metadata.ClusterTime;
        foreach (HistoryHold hold in state.Holds)
        {
            if (ReplicationSlot.NameIn(hold.Name) is { } slot)
            {
                if (FindOfSlot(slot, hold, now) is { } problem)
                    yield return problem;
            }
            else if (hold.Kind == HoldKind.Notice)
            {
                // The stored notice ends with its own remedy.
                int remedy = hold.Reason.LastIndexOf(" If ", StringComparison.Ordinal);
                yield return HealthProblem.Degraded(HealthProblemKinds.RestoreUnfinished, node: null,
                    remedy < 0 ? hold.Reason : hold.Reason[..remedy], remedy < 0 ? "Repeat the restore." : hold.Reason[(remedy + 1)..]);
            }
            else if (hold.Kind == HoldKind.History && hold.Expires.Time > now && now - hold.At.Time > s_longHold)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.HistoryHeld, node: null,
                    $"Every value since {hold.At.Time:O} is kept for {hold.Reason} ({hold.Name}, until {hold.Expires.Time:O}). "
                    + "The disks fill up meanwhile.",
                    $"Let that work finish, or give it up with `shardforge holds drop {hold.Name}`.");
            }
        }
    }

    // The hold of a slot follows its consumer within a minute, and becomes a notice when the slot is invalidated.
    private static HealthProblem? FindOfSlot(string slot, HistoryHold hold, DateTimeOffset now)
    {
        (TimeSpan lag, string drop) = (now - hold.At.Time, $"`select pg_drop_replication_slot('{slot}')`");
        return hold.Kind == HoldKind.Notice
            ? HealthProblem.Degraded(HealthProblemKinds.SlotLagging, node: null,
                $"Replication slot {slot} was invalidated at {hold.At.Time:O}.",
                $"Drop it with {drop}. Its consumer needs a new slot and a new copy of the tables.")
            : lag < s_longSlotLag && lag < hold.Expires.Time - now ? null
            : HealthProblem.Degraded(HealthProblemKinds.SlotLagging, node: null,
                $"Replication slot {slot} is about {Math.Ceiling(lag.TotalMinutes):0} min behind, and keeps every value since then. "
                + $"It is invalidated at {hold.Expires.Time:O}.", $"Start its consumer, raise history.hold-age, or drop it with {drop}.");
    }

    private static HashSet<(string?, int)> StoppedReplicas(List<HealthProblem> problems) =>
        [.. problems.Where(static problem => problem.Kind is HealthProblemKinds.ReplicaStopped or HealthProblemKinds.LogsDiverged)
            .SelectMany(static problem => problem.Shards, static (problem, shard) => (problem.Node, shard))];
}
