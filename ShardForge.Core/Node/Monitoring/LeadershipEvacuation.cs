using System.Collections.Concurrent;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Node.Monitoring;

/// <summary>
/// Transfers this node's leaderships to other nodes while its disk is full or failing or its links are bad, and those of corrupt replicas.
/// </summary>
/// <remarks>
/// The preferred leaders in the metadata do not change, so nothing has to be written, and the ordinary transfer to the preferred leader
/// brings the shards back once the node reports that it can lead again. A shard stays if a transfer would not help, because too many of its
/// other replicas are in the same state. A drained node uses the same way for a shard whose preferred leader cannot take it.
/// </remarks>
internal sealed class LeadershipEvacuation(NodeCore core, OpenReplicas replicas, DiskHealth disk, PeerHealth peers, LinkHealth links)
{
    public const string TaskName = "leadership evacuation";

    /// <summary>The number of failed transfers of a shard after which its writes no longer wait for the next leader.</summary>
    private const int FailuresMax = 5;

    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(1), s_retryPause = TimeSpan.FromMilliseconds(100);

    private readonly HostingSignal _signal = new();
    private readonly ConcurrentDictionary<ShardId, int> _failures = new();

    public void Wake() => _signal.Wake();

    /// <summary>Whether a node's disk lets it lead, as far as this node knows.</summary>
    public bool MayLead(string nodeId) => core.IsThisNode(nodeId) ? !disk.CannotLead : peers.Of(nodeId) is not { CannotLead: true };

    /// <summary>Whether a shard's leadership may go back to a node: its replica can lead, and its links have been sound (R117).</summary>
    public bool MayLead(string nodeId, ShardId shard) => CanLead(nodeId, shard) && links.IsAsWellLinked(nodeId) && IsWarmEnough(nodeId);

    /// <summary>Whether a node is as warm as this one (R128). A drained node does not wait for that.</summary>
    private bool IsWarmEnough(string nodeId) =>
        !WarmUp.OfProcess.IsWarm || core.IsThisNode(nodeId) || peers.Of(nodeId) is { IsCold: false }
        || LeaderRanks.Of(core.Metadata.State).IsDrained(core.NodeId);

    /// <summary>Whether a node's disk lets it lead, and its replica of the shard is not known to be corrupt or to differ.</summary>
    private bool CanLead(string nodeId, ShardId shard) => MayLead(nodeId) && (core.IsThisNode(nodeId)
        ? replicas.FindShard(shard) is not { Handle.IsSound: false }
        : peers.Of(nodeId)?.Problems.Any(problem => problem.Kind is HealthProblemKinds.ReplicaCorrupt or HealthProblemKinds.ReplicaDiffers
            && problem.Shards.Contains(shard.Value)) != true);

    /// <summary>Whether another node is about to lead a shard, so that a write should be retried there instead of being refused.</summary>
    public bool IsImminent(ShardId shard)
    {
        if (!disk.CannotLead || _failures.GetValueOrDefault(shard) >= FailuresMax || replicas.FindGroup(shard) is not { } group
            || Successors(group).Count == 0)
            return false;
        Wake();
        return true;
    }

    public Task RunAsync() => core.Tasks.RepeatAsync(
        new(TaskName, s_interval, EvacuateAsync) { StartsAtOnce = true, WakeUp = () => _signal.Next }, core.Stopping);

    private async Task EvacuateAsync()
    {
        List<IRaftGroup> groups = GroupsToTransfer();
        foreach (ShardId shard in _failures.Keys.Except(groups.Select(static group => group.Shard)))
            _failures.TryRemove(shard, out _);
        if (groups.Count == 0)
            return;

        // Disks often fill up together, so the other nodes measure theirs now.
        await peers.CollectReportsAsync(withClientNodes: false, core.Stopping).ConfigureAwait(false);
        bool[] transferred = await Task.WhenAll(GroupsToTransfer().Select(TransferAsync)).ConfigureAwait(false);
        if (transferred.Count(static isDone => isDone) is > 0 and int count)
            core.Logger.LogEvacuated(core.NodeId, count);
        if (transferred.Contains(false))
            await Task.Delay(s_retryPause, core.Stopping).ConfigureAwait(false);
    }

    private List<IRaftGroup> GroupsToTransfer()
    {
        ClusterState state = core.Metadata.State;
        IEnumerable<IRaftGroup?> groups = disk.CannotLead || links.IsPoorlyLinked ? replicas.Groups.Select(static open => open.Value)
            : LeaderRanks.Of(state).IsDrained(core.NodeId) ? state.Shards.Where(IsStranded).Select(shard => replicas.FindGroup(shard.Shard))
            : [];
        groups = groups.Union(
            replicas.Shards.Where(static replica => !replica.Handle.IsSound).Select(replica => replicas.FindGroup(replica.Shard)));
        return [.. groups.OfType<IRaftGroup>().Where(group => Successors(group).Count > 0)];

        bool IsStranded(ShardInfo shard) =>
            shard.Group.NodeOf(shard.PreferredLeader) is { } preferred && !(links.IsAsWellLinked(preferred) && MayLead(preferred));
    }

    /// <summary>The members that could lead a group instead of this node. Empty if this node does not lead, or none would do
    /// better.</summary>
    private List<RaftMember> Successors(IRaftGroup group)
    {
        if (group.Status is not { IsLeader: true, Members: var members }
            || (disk.CannotLead && members.Count(member => !MayLead(member.NodeId)) > (members.Count - 1) / 2))
            return [];

        // A drained node leaves other drained nodes
        // alone, or the two would pass the shard back and forth.
        LeaderRanks ranks = LeaderRanks.Of(core.Metadata.State);

        // Better links are asked of a successor only if bad links are the sole reason to leave.
        bool needsBetterLinks = links.IsPoorlyLinked && !ranks.IsDrained(core.NodeId)
            && replicas.FindShard(group.Shard) is not { Handle.IsSound: false };
        List<RaftMember> able = [.. members.Where(member => core.Network.IsConnected(member.NodeId) && !core.IsThisNode(member.NodeId)
            && CanLead(member.NodeId, group.Shard)
            && (disk.CannotLead || (!ranks.IsDrained(member.NodeId) && (!needsBetterLinks || links.IsBetterLinked(member.NodeId)))))];

        // If the election needs this node's vote, its log must have room for it.
        return able.Count > members.Count / 2 || core.Directory.Log.HasRoom ? able : [];
    }

    private async Task<bool> TransferAsync(IRaftGroup group)
    {
        ClusterState state = core.Metadata.State;
        LeaderRanks ranks = LeaderRanks.Of(state);
        List<RaftMember> successors = Successors(group);
        if (successors.Count == 0)
            return false;

        // The shard's number spreads the leaders over equally good nodes, and each failure moves on to the next one.
        int failures = _failures.GetValueOrDefault(group.Shard);
        RaftMember[] ordered = [.. successors.Index()
            .OrderBy(each => state.FindNode(each.Item.NodeId) is { IsActive: true } node ? ranks.RankOf(node) : int.MaxValue)
            .ThenBy(each => (each.Index + group.Shard.Value) % successors.Count).Select(static each => each.Item)];
        try
        {
            if (await group.TransferLeadershipNowAsync(ordered[failures % ordered.Length].Replica, core.Stopping).ConfigureAwait(false))
                return true;
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            core.Logger.LogNotHandedOver(core.NodeId, group.Shard, error);
        }

        _failures[group.Shard] = failures + 1;
        return false;
    }
}
