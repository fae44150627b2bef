using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides which replicas are added, removed and moved next, and which lead. A pure function of the cluster's state, so a new
/// leader of the metadata group goes on where the last one was.</summary>
/// <remarks>
/// <para>For each group, the first that applies: a member that is lost, or unreachable on a node that leaves, goes (it can only cost
/// majorities); one is added while there are too few; one that leaves goes, once its place is taken or nobody can take it; one too many
/// goes, first of all one that is unreachable; one is moved from the fullest node to the emptiest where they differ by two or more. Groups
/// with an unreachable member come first: whoever joins takes the place of a dead node before that of living ones.</para>
/// <para>Zones: nodes with the same label <c>zone</c> fail together. So a new replica goes to a zone that has the fewest of its group, one
/// too many goes from one that has the most, and one is moved where two zones differ by two or more. No other move makes that worse. Nodes
/// without the label are one zone.</para>
/// <para>Too few: fewer than the replication factor, or than there are nodes; group 0: than min(5, nodes) made odd (R41).</para>
/// <para><em>No step without a majority</em>: a step is planned only where a majority of the members after it is reachable. Where a group
/// has a majority now, an addition of a reachable member and the removal of an unreachable one always leave it one; the removal of a
/// living member may not, and then waits until others are back, or are removed themselves.</para></remarks>
internal static class PlacementPlanner
{
    /// <param name="state">The state to start from.</param>
    /// <param name="isReachable">Whether a node is up, as the planning node sees it.</param>
    /// <param name="changesMax">How many steps may be under way at a time, those in the state included.</param>
    public static IReadOnlyList<MetadataCommand> Plan(ClusterState state, Func<string, bool> isReachable, int changesMax)
    {
        List<MetadataCommand> steps = [];
        Loads loads = new(state, isReachable);
        int underWay = CountUnderWay(state, isReachable);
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

    /// <summary>The next step of one group that has none under way; null: it is as it should be, or waits.</summary>
    public static MetadataCommand? NextOf(ClusterState state, ShardId shard, Func<string, bool> isReachable) =>
        Next(state, shard, state.FindGroup(shard)!, new Loads(state, isReachable));

    /// <summary>Whether what is under way in a group cannot come to an end as things are: its node is gone for good.</summary>
    public static CancelAddCommand? CancelHopeless(ClusterState state, ShardId shard, GroupInfo group) =>
        group.Change is { Kind: MemberChange.Add, Replica: RaftMember added }
            && (state.FindNode(added.NodeId) is not { IsActive: true } node || added.Replica.Value < node.FirstReplica.Value)
            ? new CancelAddCommand(shard, added.Replica)
            : null;

    /// <summary>A member that can only cost its group majorities, and that is to go whatever comes: its data is lost, or its node leaves
    /// and is down. Null: there is none.</summary>
    /// <param name="state">The state that names the group.</param>
    /// <param name="group">The group.</param>
    /// <param name="isReachable">Whether a node is up.</param>
    /// <param name="besides">One that is not looked for.</param>
    public static RaftMember? FindDead(ClusterState state, GroupInfo group, Func<string, bool> isReachable, ReplicaId besides)
    {
        foreach (RaftMember replica in group.Replicas)
        {
            if (replica.Replica != besides && IsDead(state, replica, isReachable))
                return replica;
        }

        return null;
    }

    /// <summary>Whether a replica's data is lost, or its node leaves and is down.</summary>
    public static bool IsDead(ClusterState state, RaftMember replica, Func<string, bool> isReachable) =>
        state.FindNode(replica.NodeId) is not { IsRemoved: false } node || replica.Replica.Value < node.FirstReplica.Value
            || (node.IsLeaving && !isReachable(node.NodeId));

    /// <summary>Whether a majority of a group's members is reachable now, which has to decide on a change, and of those after it, which
    /// have to go on.</summary>
    public static bool HasMajorityThroughout(ClusterState state, GroupInfo group, ReplicaChange change, Func<string, bool> isReachable)
    {
        IEnumerable<RaftMember> after = group.Replicas.Where(replica => replica.Replica != change.Replica.Replica);
        if (change.Kind == MemberChange.Add)
            after = after.Append(change.Replica);
        return HasMajority(state, group.Replicas, isReachable) && HasMajority(state, after, isReachable);
    }

    /// <summary>Whether a majority of those replicas has its data and is reachable.</summary>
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

    /// <summary>Steps that wait for others to come back do not count: they must not keep groups that can go on from it.</summary>
    private static int CountUnderWay(ClusterState state, Func<string, bool> isReachable)
    {
        int count = IsUnderWay(state.MetadataGroup) ? 1 : 0;
        foreach (ShardInfo shard in state.Shards)
            count += IsUnderWay(shard.Group) || shard.Split is not null ? 1 : 0;
        return count;

        bool IsUnderWay(GroupInfo group) => group.Change is { } change && HasMajorityThroughout(state, group, change, isReachable);
    }

    private static int WantedReplicas(ClusterState state, ShardId shard, int nodeCount)
    {
        if (shard == ShardId.Metadata)
            return Placement.MetadataReplicaCount(Math.Max(1, nodeCount));
        return Math.Min(state.ReplicationFactor, nodeCount);
    }

    private static MetadataCommand? Next(ClusterState state, ShardId shard, GroupInfo group, Loads loads)
    {
        int wanted = WantedReplicas(state, shard, loads.ActiveCount);
        List<RaftMember> staying = [], leaving = [], dead = [];
        foreach (RaftMember replica in group.Replicas)
        {
            NodeLoad? node = loads.Find(replica.NodeId);
            if (node is null || node.IsLost(replica.Replica))
                dead.Add(replica);
            else if (node.IsActive)
                staying.Add(replica);
            else if (node.IsReachable)
                leaving.Add(replica);
            else
                dead.Add(replica);
        }

        if (dead.Count > 0 && group.Replicas.Count > 1)
            return Remove(dead[0]);
        NodeLoad? best = loads.BestFor(staying, shard == ShardId.Metadata);
        if (staying.Count < wanted && best is not null)
            return Add(best);
        if (leaving.Count > 0 && group.Replicas.Count > 1)
            return Remove(leaving[0]);
        if (loads.WorstOf(staying) is not { } worst)
            return null;
        if (staying.Count > wanted)
            return Remove(loads.FirstUnreachableOf(staying) ?? worst);
        if (best is not null && loads.CountInZone(staying, loads.Find(worst.NodeId)!) - loads.CountInZone(staying, best) >= 2)
            return Add(best);
        return shard != ShardId.Metadata && loads.FindEmptier(staying) is { } emptier ? Add(emptier) : null;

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

    /// <summary>One shard whose leader should be on another node: its preferred one is on none that stays, or on one that should lead less
    /// than another replica's by the cluster's settings, or leads two more than an equal one.</summary>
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
                // One that is about to be taken out is no choice.
                if (IsToGo(shard, replica) || loads.Find(replica.NodeId) is not { IsActive: true } candidate
                        || candidate.IsLost(replica.Replica))
                    continue;
                if (bestNode is null || candidate.LeaderRank < bestNode.LeaderRank
                    || (candidate.LeaderRank == bestNode.LeaderRank && candidate.Leads < bestNode.Leads))
                    (best, bestNode) = (replica.Replica, candidate);
            }

            if (bestNode is not null && (preferred is null || bestNode.LeaderRank < preferred.LeaderRank
                || (bestNode.LeaderRank == preferred.LeaderRank && preferred.Leads - bestNode.Leads >= 2)))
                return new PreferLeaderCommand(shard.Shard, best);
        }

        return null;

        static bool IsToGo(ShardInfo shard, RaftMember replica) =>
            shard.Group.Change is { Kind: MemberChange.Remove } change && change.Replica == replica;
    }

    private sealed class NodeLoad(NodeInfo node, bool isReachable, int leaderRank)
    {
        public string Zone { get; } = NodeLabels.Get(node.Labels, NodeLabels.Zone);

        /// <summary>The lower, the rather it leads.</summary>
        public int LeaderRank => leaderRank;

        public string NodeId => node.NodeId;

        public bool IsActive => node.IsActive;

        public bool IsReachable => isReachable;

        /// <summary>Replicas of shards, those on their way in included.</summary>
        public int Replicas { get; set; }

        public int Leads { get; set; }

        public bool IsLost(ReplicaId replica) => replica.Value < node.FirstReplica.Value;
    }

    private sealed class Loads
    {
        private readonly Dictionary<string, NodeLoad> _nodes = new(StringComparer.Ordinal);

        public Loads(ClusterState state, Func<string, bool> isReachable)
        {
            LeaderRanks ranks = LeaderRanks.Of(state);
            foreach (NodeInfo node in state.Nodes)
            {
                if (!node.IsRemoved)
                    _nodes.Add(node.NodeId, new NodeLoad(node, isReachable(node.NodeId), ranks.RankOf(node)));
            }

            foreach (ShardInfo shard in state.Shards)
            {
                foreach (RaftMember replica in shard.Group.Replicas)
                    Count(replica, shard.PreferredLeader);
                if (shard.Group.Change is { Kind: MemberChange.Add } change)
                    Count(change.Replica, default);
            }
        }

        public bool IsReachable(string nodeId) => Find(nodeId)?.IsReachable == true;

        public int ActiveCount => _nodes.Values.Count(static node => node.IsActive);

        public NodeLoad? Find(string nodeId) => _nodes.GetValueOrDefault(nodeId);

        /// <summary>How many of those replicas share the zone of a node.</summary>
        public int CountInZone(List<RaftMember> replicas, NodeLoad node) =>
            replicas.Count(replica => _nodes[replica.NodeId].Zone == node.Zone);

        /// <summary>Who is to take a replica: of the zones with the fewest, the emptiest node. For group 0 the first by id, so that it
        /// lies as at formation.</summary>
        public NodeLoad? BestFor(List<RaftMember> replicas, bool byId)
        {
            NodeLoad? best = null;
            int fewest = 0;
            foreach (NodeLoad node in Free(replicas))
            {
                int inZone = CountInZone(replicas, node);
                if (best is null || inZone < fewest || (inZone == fewest && !byId && node.Replicas < best.Replicas))
                    (best, fewest) = (node, inZone);
            }

            return best;
        }

        /// <summary>Which one can be spared: of the zones with the most, the one on the fullest node.</summary>
        public RaftMember? WorstOf(List<RaftMember> replicas)
        {
            RaftMember? worst = null;
            (int InZone, int Replicas) most = default;
            foreach (RaftMember replica in replicas)
            {
                NodeLoad node = _nodes[replica.NodeId];
                (int, int) load = (CountInZone(replicas, node), node.Replicas);
                if (worst is null || load.CompareTo(most) > 0)
                    (worst, most) = (replica, load);
            }

            return worst;
        }

        /// <summary>A node with at least two replicas less than one that has one of these, to which it can go without making two zones more
        /// uneven. Null: the load is even.</summary>
        public NodeLoad? FindEmptier(List<RaftMember> replicas)
        {
            NodeLoad? emptier = null;
            int gain = 1;
            foreach (NodeLoad node in Free(replicas))
            {
                foreach (RaftMember replica in replicas)
                {
                    NodeLoad from = _nodes[replica.NodeId];
                    if (from.Replicas - node.Replicas > gain
                        && (from.Zone == node.Zone || CountInZone(replicas, node) < CountInZone(replicas, from)))
                        (emptier, gain) = (node, from.Replicas - node.Replicas);
                }
            }

            return emptier;
        }

        private IEnumerable<NodeLoad> Free(List<RaftMember> replicas) => _nodes.Values.Where(node => node.IsActive && node.IsReachable
            && !replicas.Exists(replica => string.Equals(replica.NodeId, node.NodeId, StringComparison.Ordinal)));

        public RaftMember? FirstUnreachableOf(List<RaftMember> replicas)
        {
            foreach (RaftMember replica in replicas)
            {
                if (!IsReachable(replica.NodeId))
                    return replica;
            }

            return null;
        }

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
