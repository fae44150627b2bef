using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// Decides which replicas to add, remove or move next, and which should lead (rebalancing). The plan is a pure function of the cluster
/// state, so a new metadata leader continues where the last one stopped.
/// </summary>
/// <remarks>
/// <para>For each group, the first rule that applies gives the step. (1) Remove a dead member, whose data is lost or whose node is leaving
/// and unreachable, because it only makes majorities harder. (2) Add a replica if there are too few. (3) Remove a leaving member once it is
/// replaced, or if no node can replace it. (4) Remove a surplus member, preferably an unreachable one. (5) Move a replica to a node that
/// has at least two fewer. Groups with an unreachable member are planned first, so a new node replaces a dead one before it relieves living
/// ones.</para>
/// <para>A member is misplaced if the <see cref="PlacementRules"/> exclude its node, or the node has been dead for
/// <c>node.replace-after</c>. It does not count in (2), and it is removed only when the group has enough members without it. So a group
/// never gets smaller for a rule, and the only copy of a shard is never given up.</para>
/// <para>Nodes with the same <c>zone</c> label form a failure domain, as do all nodes without one. A new replica goes to a zone with the
/// fewest of its group, a surplus one is removed from a zone with the most, and one is moved if two zones differ by two or more. No other
/// move makes the zones less even.</para>
/// <para>The shards of a home are exempt from (5). Where the zones leave a choice, they take the nodes of the home's first shard, their
/// <em>anchor</em> (<see cref="HomeLayout"/>). For a busy shard, (4) and (5) also go by the <see cref="NodeCosts"/>.</para>
/// <para>A shard's target is the replication factor, limited by the number of nodes. The metadata group's is min(5, nodes), rounded down to
/// an odd number (R41), and the catalog's shard gets at least as many (R272).</para>
/// <para>A step is planned only if a majority is reachable both before and after it. Adding a reachable member or removing an unreachable
/// one always preserves a majority. Removing a reachable member may not, and then waits until the others return or are removed.</para>
/// </remarks>
internal static class PlacementPlanner
{
    /// <param name="state">The current cluster state.</param>
    /// <param name="isReachable">Tells whether the planning node can reach a node.</param>
    /// <param name="changesMax">The most steps in progress, including those already in the state.</param>
    /// <param name="overdue">The nodes that have been unreachable for so long that their replicas are to be rebuilt elsewhere.</param>
    /// <param name="homes">The shards that belong together, or null if none do.</param>
    public static IReadOnlyList<MetadataCommand> Plan(
        ClusterState state, Func<string, bool> isReachable, int changesMax, IReadOnlySet<string>? overdue = null, HomeLayout? homes = null)
    {
        List<MetadataCommand> steps = [];
        Loads loads = new(state, isReachable, overdue) { Homes = homes };
        int underWay = CountInProgress(state, isReachable);
        PlanGroup(ShardId.Metadata, state.MetadataGroup, isSplit: false);
        foreach (ShardInfo shard in state.Shards.OrderBy(shard =>
                shard.Group.Replicas.All(member => loads.IsReachable(member.NodeId)) ? 1 : 0))
            PlanGroup(shard.Shard, shard.Group, shard.Split is not null);
        if (PlanLeader(state, loads) is { } prefer)
            steps.Add(prefer);
        foreach (NodeInfo node in state.Nodes)
        {
            if (node.IsLeaving && !state.HasReplicasOn(node.NodeId))
                steps.Add(new RemoveNodeCommand(node.NodeId));
        }

        return steps;

        void PlanGroup(ShardId shard, GroupInfo group, bool isSplit)
        {
            if (group.Change is not null || isSplit || underWay >= changesMax || Next(state, shard, group, loads) is not { } step)
                return;
            steps.Add(step);
            underWay++;
        }
    }

    /// <summary>The next step for a group that has none in progress, or null if the group is balanced or must wait.</summary>
    public static MetadataCommand? NextOf(ClusterState state, ShardId shard, Func<string, bool> isReachable) =>
        Next(state, shard, state.FindGroup(shard)!, new Loads(state, isReachable));

    /// <summary>
    /// Returns the command that cancels a group's pending addition if the target node has left, lost its data or is excluded by the
    /// placement rules. Otherwise returns null.
    /// </summary>
    public static CancelAddCommand? CancelHopeless(ClusterState state, ShardId shard, GroupInfo group) =>
        group.Change is { Kind: MemberChange.Add, Replica: RaftMember added }
            && (state.FindNode(added.NodeId) is not { IsActive: true, Stop: null } node || added.Replica.Value < node.FirstReplica.Value
            || !state.MayHoldReplicas(node)
                || (shard != ShardId.Metadata && !PlacementRules.Of(state).Allows(node.Labels)))
            ? new CancelAddCommand(shard, added.Replica)
            : null;

    /// <summary>Finds a dead member, whose data is lost or whose node is leaving and unreachable. Returns null if there is none.</summary>
    /// <param name="state">The cluster state.</param>
    /// <param name="group">The group to search.</param>
    /// <param name="isReachable">Tells whether a node is up.</param>
    /// <param name="besides">A replica to skip.</param>
    public static RaftMember? FindDead(ClusterState state, GroupInfo group, Func<string, bool> isReachable, ReplicaId besides) =>
        RaftMember.Find(group.Replicas, besides, (member, skipped) => member.Replica != skipped && IsDead(state, member, isReachable));

    /// <summary>Whether a replica's data is lost, or its node is leaving and unreachable.</summary>
    public static bool IsDead(ClusterState state, RaftMember replica, Func<string, bool> isReachable) =>
        state.FindNode(replica.NodeId) is not { IsRemoved: false } node || replica.Replica.Value < node.FirstReplica.Value
            || (node.IsLeaving && !isReachable(node.NodeId));

    /// <summary>Whether a majority of the group is reachable both before a change, to commit it, and after it, to keep serving.</summary>
    public static bool HasMajorityThroughout(ClusterState state, GroupInfo group, ReplicaChange change, Func<string, bool> isReachable)
    {
        IEnumerable<RaftMember> after = group.Replicas.Where(replica => replica.Replica != change.Replica.Replica);
        if (change.Kind == MemberChange.Add)
            after = after.Append(change.Replica);
        return HasMajority(state, group.Replicas, isReachable) && HasMajority(state, after, isReachable);
    }

    /// <summary>Whether a majority of these replicas is reachable and has its data.</summary>
    public static bool HasMajority(ClusterState state, IEnumerable<RaftMember> replicas, Func<string, bool> isReachable)
    {
        int count = 0, reachable = 0;
        foreach (RaftMember replica in replicas)
        {
            count++;
            reachable += isReachable(replica.NodeId) && state.FindNode(replica.NodeId)?.FirstReplica.Value <= replica.Replica.Value ? 1 : 0;
        }

        return reachable > count / 2;
    }

    /// <summary>
    /// Counts the steps in progress. Steps that wait for a majority are left out, so that they do not block other groups.
    /// </summary>
    private static int CountInProgress(ClusterState state, Func<string, bool> isReachable)
    {
        int count = IsUnderWay(state.MetadataGroup) ? 1 : 0;
        foreach (ShardInfo shard in state.Shards)
            count += IsUnderWay(shard.Group) || shard.Split is not null ? 1 : 0;
        return count;

        bool IsUnderWay(GroupInfo group) => group.Change is { } change && HasMajorityThroughout(state, group, change, isReachable);
    }

    private static int WantedReplicas(ClusterState state, ShardId shard, GroupInfo group, Loads loads)
    {
        if (shard != ShardId.Metadata)
        {
            int factor = Placement.FactorOf(state.FindShard(shard)!.Slots, state.ReplicationFactor, loads.HostCount);
            return Math.Min(factor, loads.ActiveCount);
        }

        // Five votes become three when only three nodes may have one. Below three, a vote leaves only for a replacement.
        bool awaitsReplacement = group.Replicas.Any(replica => loads.Find(replica.NodeId) is { IsActive: true, MayVote: false });
        int fewest = awaitsReplacement ? Math.Min(Placement.DefaultReplicationFactor, loads.ActiveCount) : 1;
        return Placement.MetadataReplicaCount(Math.Max(fewest, loads.VoterCount));
    }

    private static MetadataCommand? Next(ClusterState state, ShardId shard, GroupInfo group, Loads loads)
    {
        int wanted = WantedReplicas(state, shard, group, loads);
        List<RaftMember> staying = [], misplaced = [], leaving = [], dead = [];
        foreach (RaftMember replica in group.Replicas)
        {
            NodeLoad? node = loads.Find(replica.NodeId);
            if (node is null || node.IsLost(replica.Replica))
                dead.Add(replica);
            else if (node.IsActive)
                (node.IsOverdue || !node.MayVote || (node.IsExcluded && shard != ShardId.Metadata) ? misplaced : staying).Add(replica);
            else if (node.IsReachable)
                leaving.Add(replica);
            else
                dead.Add(replica);
        }

        if (dead.Count > 0 && group.Replicas.Count > 1)
            return Remove(dead[0]);
        if (misplaced.Count > 0 && staying.Count + misplaced.Count > wanted)
            return Remove(loads.FirstUnreachableOf(misplaced) ?? misplaced[0]);
        GroupInfo? anchor = loads.Homes?.AnchorOf(shard);
        NodeLoad? best = loads.BestFor(staying, shard == ShardId.Metadata, anchor);
        if (staying.Count < wanted && best is not null)
            return Add(best);
        if (leaving.Count > 0 && group.Replicas.Count > 1)
            return Remove(leaving[0]);
        ShardInfo? info = state.FindShard(shard);
        if (misplaced.Count > 0 || loads.WorstOf(staying, anchor, info) is not { } worst)
            return null;
        if (staying.Count > wanted)
            return Remove(loads.FirstUnreachableOf(staying) ?? worst);
        if (best is not null && loads.CountInZone(staying, loads.Find(worst.NodeId)!) - loads.CountInZone(staying, best) >= 2)
            return Add(best);
        if (loads.Homes?.HoldsReplicas(shard) == true)
            return loads.Homes.GathersReplicas(shard) && loads.FindCloser(staying, anchor) is { } closer ? Add(closer) : null;
        return info is not null && loads.FindEmptier(staying, info) is { } emptier ? Add(emptier) : null;

        AddReplicaCommand? Add(NodeLoad node)
        {
            RaftMember added = new(new ReplicaId(state.NextReplicaId), node.NodeId);
            if (!HasMajorityThroughout(state, group, new(MemberChange.Add, added), loads.IsReachable))
                return null;
            node.Replicas++;
            return new AddReplicaCommand(shard, group.PlacementEpoch, node.NodeId);
        }

        RemoveReplicaCommand? Remove(RaftMember replica)
        {
            if (!HasMajorityThroughout(state, group, new(MemberChange.Remove, replica), loads.IsReachable))
                return null;
            if (loads.Find(replica.NodeId) is { } node && !node.IsLost(replica.Replica))
                node.Replicas--;
            return new RemoveReplicaCommand(shard, group.PlacementEpoch, replica.Replica);
        }
    }

    /// <summary>
    /// Finds one shard whose preferred leader should change, because its node is leaving, ranks below another replica's node, or leads at
    /// least two more shards than an equally ranked one.
    /// </summary>
    private static PreferLeaderCommand? PlanLeader(ClusterState state, Loads loads)
    {
        foreach (ShardInfo shard in state.Shards)
        {
            string preferredNode = shard.Group.NodeOf(shard.PreferredLeader)!;
            NodeLoad? preferred = loads.Find(preferredNode) is { IsActive: true } node && !node.IsLost(shard.PreferredLeader) ? node : null;
            ReplicaId best = default;
            NodeLoad? bestNode = null;
            foreach (RaftMember replica in shard.Group.Replicas)
            {
                // Skip a replica that is being removed.
                if (IsToGo(shard, replica) || loads.Find(replica.NodeId) is not { IsActive: true } candidate
                        || candidate.IsLost(replica.Replica))
                    continue;
                if (bestNode is null || candidate.LeaderRank < bestNode.LeaderRank
                    || (candidate.LeaderRank == bestNode.LeaderRank && candidate.Leads < bestNode.Leads))
                    (best, bestNode) = (replica.Replica, candidate);
            }

            if (bestNode is not null && (preferred is null || bestNode.LeaderRank < preferred.LeaderRank
                || (bestNode.LeaderRank == preferred.LeaderRank && preferred.Leads - bestNode.Leads >= 2
                    && loads.Homes?.HoldsLeader(shard.Shard) != true)))
                return new PreferLeaderCommand(shard.Shard, best);
        }

        return null;

        static bool IsToGo(ShardInfo shard, RaftMember replica) =>
            shard.Group.Change is { Kind: MemberChange.Remove } change && change.Replica == replica;
    }

    private sealed class NodeLoad(NodeInfo node, bool isReachable, int leaderRank)
    {
        public string Zone { get; } = NodeLabels.Get(node.Labels, NodeLabels.Zone);

        /// <summary>The node's rank for leadership. A lower rank is preferred.</summary>
        public int LeaderRank => leaderRank;

        public string NodeId => node.NodeId;

        public bool IsActive => node.IsActive;

        public bool IsReachable => isReachable;

        /// <summary>Whether the placement rules keep the replicas of shards off the node.</summary>
        public bool IsExcluded { get; init; }

        /// <summary>Whether the node has been unreachable for <c>node.replace-after</c>.</summary>
        public bool IsOverdue { get; init; }

        /// <summary>False for a node in memory beside durable ones (R137), and for one that has stopped and not returned in time.</summary>
        public bool MayVote { get; init; }

        /// <summary>The number of shard replicas on the node, including those being added.</summary>
        public int Replicas { get; set; }

        public int Leads { get; set; }

        public bool IsLost(ReplicaId replica) => replica.Value < node.FirstReplica.Value;
    }

    private sealed class Loads
    {
        private readonly Dictionary<string, NodeLoad> _nodes = new(StringComparer.Ordinal);

        public Loads(ClusterState state, Func<string, bool> isReachable, IReadOnlySet<string>? overdue = null)
        {
            LeaderRanks ranks = LeaderRanks.Of(state);
            PlacementRules rules = PlacementRules.Of(state);
            foreach (NodeInfo node in state.Nodes.Where(static node => !node.IsRemoved))
            {
                bool isUp = isReachable(node.NodeId);
                _nodes.Add(node.NodeId, new NodeLoad(node, isUp, ranks.RankOf(node))
                {
                    IsExcluded = !rules.Allows(node.Labels),
                    IsOverdue = !isUp && overdue?.Contains(node.NodeId) == true,
                    MayVote = state.MayHoldReplicas(node) && (node.Stop is null || overdue?.Contains(node.NodeId) != true),
                });
            }

            foreach (ShardInfo shard in state.Shards)
            {
                foreach (RaftMember replica in shard.Group.Replicas)
                    Count(replica, shard.PreferredLeader);
                if (shard.Group.Change is { Kind: MemberChange.Add } change)
                    Count(change.Replica, default);
            }
        }

        public HomeLayout? Homes { get; init; }

        public bool IsReachable(string nodeId) => Find(nodeId)?.IsReachable == true;

        public int ActiveCount => _nodes.Values.Count(static node => node.IsActive);

        public int VoterCount => _nodes.Values.Count(static node => node is { IsActive: true, MayVote: true });

        public int HostCount => _nodes.Values.Count(static node => node is { IsActive: true, MayVote: true, IsExcluded: false });

        public NodeLoad? Find(string nodeId) => _nodes.GetValueOrDefault(nodeId);

        /// <summary>Counts the replicas that are in the same zone as <paramref name="node"/>.</summary>
        public int CountInZone(List<RaftMember> replicas, NodeLoad node) =>
            replicas.Count(replica => _nodes[replica.NodeId].Zone == node.Zone);

        /// <summary>
        /// Chooses the node for a new replica: the least loaded one in the zones with the fewest. The metadata group takes the lowest id
        /// instead, as at formation.
        /// </summary>
        public NodeLoad? BestFor(List<RaftMember> replicas, bool isMetadata, GroupInfo? anchor) =>
            Free(replicas, isMetadata)
                .MinBy(node => (CountInZone(replicas, node), anchor?.IsOn(node.NodeId) == false, isMetadata ? 0 : node.Replicas));

        /// <summary>Chooses the replica to remove: the one on the most loaded node in the zones with the most.</summary>
        public RaftMember? WorstOf(List<RaftMember> replicas, GroupInfo? anchor, ShardInfo? shard = null)
        {
            RaftMember? worst = null;
            (int InZone, bool IsApart, double ByLoad, int Replicas) most = default;
            foreach (RaftMember replica in replicas)
            {
                NodeLoad node = _nodes[replica.NodeId];
                double byLoad = shard is null || Homes is null ? 0 : Homes.Costs.RankToRemove(shard, replica);
                (int, bool, double, int) load = (CountInZone(replicas, node), anchor?.IsOn(node.NodeId) == false, byLoad, node.Replicas);
                if (worst is null || load.CompareTo(most) > 0)
                    (worst, most) = (replica, load);
            }

            return worst;
        }

        /// <summary>
        /// Finds a node to which one of the replicas should move, because it has at least two fewer and the zones get no less even. Returns
        /// null if the load is balanced.
        /// </summary>
        public NodeLoad? FindEmptier(List<RaftMember> replicas, ShardInfo shard)
        {
            NodeLoad? emptier = null;
            int gain = 1;
            foreach (NodeLoad node in Free(replicas, isMetadata: false))
            {
                foreach (RaftMember replica in replicas)
                {
                    NodeLoad from = _nodes[replica.NodeId];
                    if (from.Replicas - node.Replicas > gain && Homes?.Costs.MayMove(shard, replica, node.NodeId) != false
                        && (from.Zone == node.Zone || CountInZone(replicas, node) < CountInZone(replicas, from)))
                        (emptier, gain) = (node, from.Replicas - node.Replicas);
                }
            }

            return emptier;
        }

        /// <summary>Finds a node of the anchor whose new replica would take the place of one that is apart from it, or null.</summary>
        public NodeLoad? FindCloser(List<RaftMember> replicas, GroupInfo? anchor) => anchor is not { Change: null } ? null
            : Free(replicas, isMetadata: false).FirstOrDefault(node => anchor.IsOn(node.NodeId)
                && !anchor.IsOn(WorstOf([.. replicas, new(default, node.NodeId)], anchor)!.Value.NodeId));

        private IEnumerable<NodeLoad> Free(List<RaftMember> replicas, bool isMetadata) => _nodes.Values.Where(node =>
            node.IsActive && node.IsReachable && node.MayVote && (isMetadata || !node.IsExcluded)
            && !replicas.Exists(replica => string.Equals(replica.NodeId, node.NodeId, StringComparison.Ordinal)));

        public RaftMember? FirstUnreachableOf(List<RaftMember> replicas) =>
            RaftMember.Find(replicas, this, static (member, nodes) => !nodes.IsReachable(member.NodeId));

        private void Count(RaftMember replica, ReplicaId preferredLeader)
        {
            if (Find(replica.NodeId) is not { } node || node.IsLost(replica.Replica))
                return;
            node.Replicas++;
            if (replica.Replica == preferredLeader)
                node.Leads++;
        }
    }
}
