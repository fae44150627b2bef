using System.Net;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Metadata.Settings;
using ShardForge.Network;

namespace ShardForge.Metadata;

/// <summary>An immutable version of the metadata group's state: the cluster's settings, nodes, shards and replica placement.</summary>
/// <remarks>
/// The state with <see cref="Version"/> 1 is the <em>formation record</em> (R37). Every initial member stores exactly that state, and the
/// replicas that it names start from it. Each change creates a state with the next version.
/// <para>Invariants: nodes are ordered by id, and a removed node is marked rather than deleted. Shards are ordered by slot and cover all
/// slots without overlap. Replica ids are unique over all groups, below <see cref="NextReplicaId"/>, and never reused (R29).</para>
/// </remarks>
internal sealed record ClusterState
{
    public const ulong FormationVersion = 1;

    private readonly Dictionary<ShardId, ShardInfo> _shardsById = null!;

    public required Guid ClusterId { get; init; }

    public required string ClusterName { get; init; }

    /// <summary>The state's version, which increases by one with every change.</summary>
    public required ulong Version { get; init; }

    /// <summary>The feature level that all nodes of the cluster support (R42).</summary>
    public required int FeatureLevel { get; init; }

    /// <summary>
    /// The settings chosen at formation. <see cref="HistoryWindow"/> and <see cref="ReplicationFactor"/> also reflect later changes.
    /// </summary>
    public required ClusterSettings Settings { get; init; }

    /// <summary>The cluster settings that were changed after formation.</summary>
    public SettingTable ChangedSettings { get; init; } = SettingTable.Empty;

    /// <summary>The minimum time for which old versions are kept (R28).</summary>
    public TimeSpan HistoryWindow => ChangedSettings.Get(ClusterSetting.HistoryWindow, Settings.HistoryWindow);

    /// <summary>The target number of replicas for each shard, if there are enough nodes.</summary>
    public int ReplicationFactor => ChangedSettings.Get(ClusterSetting.ReplicationFactor,
        Settings.GrowsReplication ? Placement.DefaultReplicationFactor : Settings.ReplicationFactor);

    /// <summary>The number of replicas that a shard is certain to get once enough of these nodes are up.</summary>
    public int ReplicasWanted(ShardInfo shard, IReadOnlyCollection<NodeInfo> hosts) => Math.Min(hosts.Count,
        !shard.Slots.Contains(Slot.OfCatalog) ? ReplicationFactor : Placement.FactorOf(shard.Slots, ReplicationFactor,
            hosts.Count(node => node.Stop is null && PlacementRules.Of(this).Allows(node.Labels))));

    /// <summary>How long a node may be unreachable before its replicas are rebuilt elsewhere, or null if they never are.</summary>
    public TimeSpan? ReplaceAfter => ChangedSettings.Get(ClusterSetting.ReplaceAfter, otherwise: TimeSpan.FromMinutes(10));

    /// <summary>All nodes, including removed ones, in the ordinal order of their ids.</summary>
    public required IReadOnlyList<NodeInfo> Nodes
    {
        get;
        init
        {
            field = value;
            MemberCount = value.Count(static node => !node.IsRemoved);
        }
    }

    /// <summary>The number of nodes that are not removed. It is kept, because each request for timestamps needs it.</summary>
    public int MemberCount { get; private init; }

    /// <summary>The metadata group, group 0.</summary>
    public required GroupInfo MetadataGroup { get; init; }

    /// <summary>The shards, ordered by slot range.</summary>
    public required IReadOnlyList<ShardInfo> Shards
    {
        get;
        init
        {
            field = value;
            _shardsById = new(value.Count);
            foreach (ShardInfo shard in value)
                _shardsById.TryAdd(shard.Shard, shard);
        }
    }

    /// <summary>The id that the next new replica gets.</summary>
    public required ulong NextReplicaId { get; init; }

    /// <summary>The holds on history. Expired holds stay in the list until it next changes.</summary>
    public IReadOnlyList<HistoryHold> Holds { get; init; } = [];

    /// <summary>The revision of <see cref="Holds"/>, which increases with every change and is 0 if there never was a hold (R54).</summary>
    public ulong HoldsNumber { get; init; }

    /// <summary>Returns the node with this id, even if it was removed, or null if there never was one.</summary>
    public NodeInfo? FindNode(string nodeId)
    {
        foreach (NodeInfo node in Nodes)
        {
            if (string.Equals(node.NodeId, nodeId, StringComparison.Ordinal))
                return node;
        }

        return null;
    }

    /// <summary>The nodes that are not removed, except for <paramref name="nodeId"/>.</summary>
    public IEnumerable<NodeInfo> NodesExcept(string nodeId) =>
        Nodes.Where(node => !node.IsRemoved && !string.Equals(node.NodeId, nodeId, StringComparison.Ordinal));

    /// <summary>The registered addresses of the nodes that are not removed, except for <paramref name="nodeId"/>.</summary>
    public IEnumerable<EndPoint> AddressesExcept(string nodeId) =>
        NodesExcept(nodeId).Select(static node => EndPointText.Parse(node.Address)).OfType<EndPoint>();

    /// <summary>Whether more than one node is not removed.</summary>
    public bool HasSeveralNodes => Nodes.Count(static node => !node.IsRemoved) > 1;

    /// <summary>Whether a node, even a removed one, has registered this address.</summary>
    public bool Knows(EndPoint address) => Nodes.Any(node => node.IsAt(address));

    /// <summary>The metadata group, and then the groups of all shards.</summary>
    public IEnumerable<(ShardId Shard, GroupInfo Group)> Groups =>
        Shards.Select(static shard => (shard.Shard, shard.Group)).Prepend((ShardId.Metadata, MetadataGroup));

    /// <summary>Whether a node may have replicas and votes: one in memory may not, if another has a disk (R137).</summary>
    public bool MayHoldReplicas(NodeInfo node) =>
        !node.IsInMemory || !Nodes.Any(static other => other is { IsRemoved: false, HasDisk: true });

    /// <summary>The shard that holds a slot.</summary>
    public ShardInfo ShardOf(Slot slot)
    {
        int low = 0, high = Shards.Count - 1;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            if (Shards[middle].Slots.Last < slot.Value)
                low = middle + 1;
            else
                high = middle;
        }

        Invariant.Check(Shards[low].Slots.Contains(slot));
        return Shards[low];
    }

    /// <summary>Returns the shard with this id, or null.</summary>
    public ShardInfo? FindShard(ShardId shard) => _shardsById.GetValueOrDefault(shard);

    /// <summary>Returns the metadata group or a shard's group, or null if there is no such shard.</summary>
    public GroupInfo? FindGroup(ShardId shard) => shard == ShardId.Metadata ? MetadataGroup : FindShard(shard)?.Group;

    /// <summary>The replicas on a node that are members of their groups. The metadata replica comes first.</summary>
    public IReadOnlyList<HostedReplica> ReplicasOn(string nodeId)
    {
        List<HostedReplica> hosted = [];
        if (MetadataGroup.ReplicaOn(nodeId) is { } metadata)
            hosted.Add(new(ShardId.Metadata, metadata.Replica, SlotRange.All, MetadataGroup.Epoch, MetadataGroup.Replicas,
                PrefersToLead: metadata == MetadataGroup.Replicas[0]));
        foreach (ShardInfo shard in Shards)
        {
            if (shard.Group.ReplicaOn(nodeId) is { } replica)
                hosted.Add(new(shard.Shard, replica.Replica, shard.Slots, shard.Group.Epoch, shard.Group.Replicas,
                    replica.Replica == shard.PreferredLeader));
        }

        return hosted;
    }

    /// <summary>
    /// The learners that a node must create empty, and that join their groups once they have caught up. The metadata replica comes first.
    /// </summary>
    public IReadOnlyList<HostedReplica> ReplicasToAddOn(string nodeId)
    {
        List<HostedReplica> added = [];
        // A replica assigned to the node's earlier data directory may have voted there, so it must not be recreated empty (R38).
        ReplicaId first = FindNode(nodeId)?.FirstReplica ?? default;
        Look(ShardId.Metadata, SlotRange.All, MetadataGroup);
        foreach (ShardInfo shard in Shards)
            Look(shard.Shard, shard.Slots, shard.Group);
        return added;

        void Look(ShardId shard, SlotRange slots, GroupInfo group)
        {
            if (group.Change is { Kind: MemberChange.Add } change && string.Equals(change.Replica.NodeId, nodeId, StringComparison.Ordinal)
                    && change.Replica.Replica.Value >= first.Value)
                added.Add(new(shard, change.Replica.Replica, slots, group.Epoch, group.Replicas, PrefersToLead: false));
        }
    }

    /// <summary>
    /// The replicas on a node that splits may have created, including splits in progress (R40), each with the other members of its group. A
    /// child normally starts from its parent's data. If the local parent skipped the split by installing a later snapshot, the node must
    /// create the child empty.
    /// </summary>
    public IReadOnlyList<HostedReplica> ChildrenOn(string nodeId)
    {
        List<HostedReplica> children = [];
        ReplicaId first = FindNode(nodeId)?.FirstReplica ?? default;
        foreach (ShardInfo shard in Shards)
        {
            // A shard in its first epoch was never split and is not a child.
            if (shard.Epoch > Placement.FirstEpoch)
                Look(shard.Shard, shard.Slots, shard.Epoch, shard.Group.Replicas);
            if (shard.Split is { } split)
                Look(split.Child, new SlotRange(split.At.Value, shard.Slots.Last), new Epoch(shard.Epoch.Value + 1), split.Replicas);
        }

        return children;

        void Look(ShardId shard, SlotRange slots, Epoch epoch, IReadOnlyList<RaftMember> replicas)
        {
            foreach (RaftMember replica in replicas)
            {
                if (string.Equals(replica.NodeId, nodeId, StringComparison.Ordinal) && replica.Replica.Value >= first.Value)
                    children.Add(
                        new(shard, replica.Replica, slots, epoch, [.. replicas.Where(other => other != replica)], PrefersToLead: false));
            }
        }
    }

    /// <summary>
    /// Whether a replica was removed from its group, or its addition was cancelled, so that its data can be deleted (R41). Ids are assigned
    /// in order, and the state names a replica from then until its removal completes. A true result is therefore final, even from an
    /// outdated state.
    /// </summary>
    public bool IsGone(ReplicaId replica) => GoneOf([replica]).Any();

    /// <summary>Returns those of <paramref name="replicas"/> that are gone, with a single pass over all groups.</summary>
    public IEnumerable<ReplicaId> GoneOf(IEnumerable<ReplicaId> replicas)
    {
        HashSet<ReplicaId> named = [.. MetadataGroup.Named];
        foreach (ShardInfo shard in Shards)
        {
            named.UnionWith(shard.Group.Named);
            if (shard.Split is { } split)
                named.UnionWith(split.Replicas.Select(static child => child.Replica));
        }

        return replicas.Where(replica => replica.Value < NextReplicaId && !named.Contains(replica));
    }

    /// <summary>Whether a node has any replica, including one that is being added or removed.</summary>
    public bool HasReplicasOn(string nodeId)
    {
        if (MetadataGroup.IsOn(nodeId))
            return true;
        foreach (ShardInfo shard in Shards)
        {
            if (shard.Group.IsOn(nodeId))
                return true;
        }

        return false;
    }
}

/// <summary>The settings that are chosen when a cluster is formed. From then on, the stored values override each node's options.</summary>
internal sealed record ClusterSettings
{
    public required int ShardCount { get; init; }

    /// <summary>The target number of replicas for each shard, if there are enough nodes.</summary>
    public required int ReplicationFactor { get; init; }

    /// <summary>
    /// Whether the replication factor was left unset, so that it grows with the cluster up to
    /// <see cref="Placement.DefaultReplicationFactor"/>.
    /// </summary>
    public bool GrowsReplication { get; init; }

    public required PartitionRule PartitionRule { get; init; }

    /// <summary>The minimum time for which old versions are kept (R28).</summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The minimum time for which the outcomes of transactions and requests are kept (R18). The horizon far exceeds a transaction's time
    /// limit.
    /// </summary>
    public TimeSpan Horizon => HistoryWindow > s_horizonMin ? HistoryWindow : s_horizonMin;

    private static readonly TimeSpan s_horizonMin = TimeSpan.FromMinutes(10);
}

/// <summary>The metadata group's record of a node.</summary>
internal sealed record NodeInfo
{
    public required string NodeId { get; init; }

    /// <summary>The node's advertised address (<see cref="Network.EndPointText"/>), or empty if it has no listener.</summary>
    public required string Address { get; init; }

    /// <summary>The random id of the node's data directory (R38), or empty if it is not known yet.</summary>
    public required Guid InstanceId { get; init; }

    /// <summary>How many times the data directory had been opened when the node last registered (R38).</summary>
    public required ulong OpenCounter { get; init; }

    /// <summary>The highest known durable end of the node's log, counted over the life of its directory (R38), or 0 if unknown.</summary>
    public ulong LogEnd { get; init; }

    /// <summary>The highest feature level that the node's build supports (R42).</summary>
    public required int SupportedFeatureLevel { get; init; }

    /// <summary>The node's encoded labels; see <see cref="NodeLabels"/>.</summary>
    public string Labels { get; init; } = "";

    /// <summary>Whether the node was removed from the cluster. Its id can return only as a replacement.</summary>
    public bool IsRemoved { get; init; }

    /// <summary>Whether the node is being decommissioned: its replicas are moved away, and it gets no new ones.</summary>
    public bool IsLeaving { get; init; }

    /// <summary>
    /// The lowest replica id that belongs to the node's current data directory (R38). The node's replicas with lower ids were lost with an
    /// earlier directory and are removed from their groups. The value is unset if the directory was never replaced.
    /// </summary>
    public ReplicaId FirstReplica { get; init; }

    /// <summary>Whether the node is neither removed nor leaving.</summary>
    public bool IsActive => !IsRemoved && !IsLeaving;

    /// <summary>Whether the node loses its data at a restart.</summary>
    public bool IsInMemory => InMemoryInstance.Is(InstanceId);

    /// <summary>Whether the node is known to keep its data. Older builds do not say, so they have neither property.</summary>
    public bool HasDisk => !IsInMemory && SupportedFeatureLevel >= FeatureLevels.Release04;

    public NodeListing Listing { get; init; } = NodeListing.None;

    /// <summary>The graceful stop of the node's last registered run, or null if it has announced none.</summary>
    public NodeStop? Stop { get; init; }

    /// <summary>Whether a replica is on this node, and was not lost with an earlier data directory.</summary>
    public bool Has(RaftMember replica) => replica.NodeId == NodeId && replica.Replica.Value >= FirstReplica.Value;

    public bool IsAt(EndPoint address) => string.Equals(Address, EndPointText.Format(address), StringComparison.OrdinalIgnoreCase);
}

/// <summary>A graceful stop that a node has announced (R138).</summary>
/// <param name="Order">The version of the cluster state at the time, which orders overlapping stops.</param>
/// <param name="MayRejoin">Whether the node's settings let it return as a new node, so that the cluster may forget it.</param>
internal sealed record NodeStop(ulong Order, bool MayRejoin);

/// <summary>The metadata group's record of a Raft group's replicas.</summary>
internal sealed record GroupInfo
{
    /// <summary>
    /// The shard's epoch, which increases whenever its slot range changes. A command must be appended in the epoch in which it was
    /// evaluated (R11).
    /// </summary>
    public required Epoch Epoch { get; init; }

    /// <summary>
    /// A counter that increases with every placement step. A step names the value for which it was planned, and is ignored at any other
    /// (R41).
    /// </summary>
    public ulong PlacementEpoch { get; init; }

    /// <summary>The membership change in progress, or null. Whichever replica leads the group retries it until it is done.</summary>
    public ReplicaChange? Change { get; init; }

    /// <summary>The members, ordered by replica id.</summary>
    public required IReadOnlyList<RaftMember> Replicas { get; init; }

    public RaftMember? ReplicaOn(string nodeId) => RaftMember.Find(Replicas, nodeId, static (member, id) => member.NodeId == id);

    /// <summary>The ids of the members, and of the replica that is being added or removed.</summary>
    public IEnumerable<ReplicaId> Named
    {
        get
        {
            foreach (RaftMember member in Replicas)
                yield return member.Replica;
            if (Change is { } change)
                yield return change.Replica.Replica;
        }
    }

    public bool IsOn(string nodeId) =>
        ReplicaOn(nodeId) is not null || string.Equals(Change?.Replica.NodeId, nodeId, StringComparison.Ordinal);

    /// <summary>Returns the node that hosts a member, or null if the replica is not a member of this group.</summary>
    public string? NodeOf(ReplicaId replica) => RaftMember.Find(Replicas, replica, static (member, id) => member.Replica == id)?.NodeId;
}

/// <summary>A replica that is being added to its group or removed from it.</summary>
internal sealed record ReplicaChange(MemberChange Kind, RaftMember Replica);

/// <summary>
/// A split in progress (R40). The child gets the slots from <paramref name="At"/> on, and a replica on each node that hosts the parent.
/// </summary>
internal sealed record ShardSplit(ShardId Child, Slot At, IReadOnlyList<RaftMember> Replicas);

/// <summary>The metadata group's record of a shard: its slots and its Raft group.</summary>
internal sealed record ShardInfo
{
    public required ShardId Shard { get; init; }

    public required SlotRange Slots { get; init; }

    public required GroupInfo Group { get; init; }

    /// <summary>The replica that should lead whenever it can, so that leaders are spread over the nodes.</summary>
    public required ReplicaId PreferredLeader { get; init; }

    /// <summary>The split in progress, or null. No replica is added or removed during a split.</summary>
    public ShardSplit? Split { get; init; }

    /// <summary>Whether the shard's home has outgrown its nodes, and is not kept together (R127). Both halves inherit this.</summary>
    public bool IsReleased { get; init; }

    public Epoch Epoch => Group.Epoch;
}

/// <summary>A replica that the cluster state assigns to a node.</summary>
/// <param name="Shard">The replica's shard, or <see cref="ShardId.Metadata"/> for the metadata group.</param>
/// <param name="Replica">The replica's id, which is never reused.</param>
/// <param name="Slots">The shard's slots.</param>
/// <param name="Epoch">The shard's epoch.</param>
/// <param name="Members">The configuration with which the replica's log is created.</param>
/// <param name="PrefersToLead">Whether this is the group's preferred leader.</param>
internal sealed record HostedReplica(ShardId Shard, ReplicaId Replica, SlotRange Slots, Epoch Epoch, IReadOnlyList<RaftMember> Members,
    bool PrefersToLead)
{
    /// <summary>Encodes the members for <c>NodeLog.CreateReplicaAsync</c>.</summary>
    public byte[] EncodeConfiguration() => new RaftConfiguration(Members).Encode();

    /// <summary>Encodes shard, slots and epoch for <c>NodeLog.CreateReplicaAsync</c>.</summary>
    public byte[] EncodeDescriptor() => new ReplicaDescriptor(Shard, Slots, Epoch).Encode();
}
