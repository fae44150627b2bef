using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// The rebalancer's loop. While this node leads the metadata group, it records the steps that <see cref="PlacementPlanner"/> chooses, and
/// <see cref="GroupStepRunner"/> carries them out.
/// </summary>
/// <remarks>
/// <code>
/// metadata group's leader   plans → AddReplica, RemoveReplica, PreferLeader, RemoveNode         a bounded number of steps at a time
/// the target node           creates the replica's log and opens it
/// the shard's leader        catches the replica up and adds it, removes it, or transfers leadership → EndAdd, EndChange
///                           splits the shard → EndSplit
///                           removes a member that the metadata group does not list, or a dead one that blocks a step
/// the former host           deletes a replica that the metadata group no longer lists (R41)
/// </code>
/// All progress is stored in the metadata group, so after a crash or failover the next leader finds each step in the state and continues
/// it.
/// </remarks>
internal sealed class PlacementLoop(
    MetadataOptions options, KnownClusterState known, MetadataClient client, Func<ClusterLoad?>? load, CancellationToken stop)
{
    private const int ChangesOfFewNodes = 4, NodesPerChange = 3;

    /// <summary>How long the target node of a new replica may be unreachable before the step is cancelled.</summary>
    private static readonly TimeSpan s_addPatience = TimeSpan.FromSeconds(15);

    /// <summary>A plan compares each shard with each node, so the pause between plans without news grows with every so many.</summary>
    private const int NodesPerPlanInterval = 16;

    private static readonly TimeSpan s_planInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan s_waitsInterval = TimeSpan.FromSeconds(5);

    private readonly Dictionary<ReplicaId, long> _unreachableSince = [];
    private readonly Dictionary<string, long> _deadSince = new(StringComparer.Ordinal);
    private string _lastWaits = "";
    private long _waitsLookedAt = Stopwatch.GetTimestamp();

    /// <summary>The most steps in progress in the whole cluster, because moves compete with clients for disk and network.</summary>
    public static int ChangesMaxOf(ClusterState state) => Math.Max(ChangesOfFewNodes, state.MemberCount / NodesPerChange);

    public async Task RunAsync()
    {
        while (true)
        {
            ClusterState seen = known.State;
            if (client.Replica is { } replica && replica.TryGetServingTerm(out Term _))
            {
                ClusterState state = replica.State;
                LogWaits(state);
                HomeLayout? homes = load is null ? null : new(state, load());
                IReadOnlyList<MetadataCommand> planned = DeploymentPlanner.Plan(state, FindGone(state), homes);
                foreach (MetadataCommand step in Cancellations(state).Concat(planned))
                {
                    ProposalResult result = await MetadataClient.ProposeHereAsync(replica, step, stop).ConfigureAwait(false);
                    if (result.Status == ProposalStatus.Applied)
                        MetadataLog.Placed(options.Logger, options.NodeId, step.ToString(), result.Outcome);
                    else
                        break;
                }
            }
            else if (MayLeadNext(seen))
            {
                FindGone(seen);
            }
            else
            {
                _deadSince.Clear();
            }

            TimeSpan pause = s_planInterval * (1 + (seen.MemberCount / NodesPerPlanInterval));

            // While a large cluster moves its shards, each round has news, and planning would fill the CPU of the oracle's node.
            if (seen.MemberCount / (2 * NodesPerPlanInterval) is > 0 and int size)
                await Task.Delay(s_planInterval / 2 * size, stop).ConfigureAwait(false);
            await known.NextRoundAsync(seen.Version, pause).ConfigureAwait(false);
        }
    }

    // A follower counts too, or each election would begin the wait for a dead node again. Without a majority, it may be the one cut off.
    private bool MayLeadNext(ClusterState state) => client.Replica is not null
        && state.MetadataGroup.Replicas.Count(voter => client.IsReachable(voter.NodeId)) > state.MetadataGroup.Replicas.Count / 2;

    /// <summary>Finds the nodes that are unreachable, and for how long.</summary>
    private Dictionary<string, TimeSpan> FindGone(ClusterState state)
    {
        Dictionary<string, TimeSpan> gone = new(StringComparer.Ordinal);
        long now = options.TimeProvider.GetTimestamp();
        foreach (NodeInfo node in state.Nodes)
        {
            string id = node.NodeId;
            if (node.IsRemoved || client.IsReachable(id))
                _deadSince.Remove(id);
            else
                gone[id] = _deadSince.TryAdd(id, now) ? TimeSpan.Zero : options.TimeProvider.GetElapsedTime(_deadSince[id], now);
        }

        return gone;
    }

    /// <summary>Logs the steps that are waiting for unreachable nodes, whenever that list changes.</summary>
    private void LogWaits(ClusterState state)
    {
        if (Stopwatch.GetElapsedTime(_waitsLookedAt) < s_waitsInterval)
            return;
        _waitsLookedAt = Stopwatch.GetTimestamp();
        string waits = string.Join(' ', PlacementWaits.Describe(state, client.IsReachable));
        if (waits.Length > 0 && !string.Equals(waits, _lastWaits, StringComparison.Ordinal))
            MetadataLog.PlacementWaits(options.Logger, options.NodeId, waits);
        _lastWaits = waits;
    }

    /// <summary>Builds the commands that cancel additions whose node is gone, or has been unreachable for too long.</summary>
    private List<MetadataCommand> Cancellations(ClusterState state)
    {
        List<MetadataCommand> steps = [];
        long now = Stopwatch.GetTimestamp();
        Look(ShardId.Metadata, state.MetadataGroup);
        foreach (ShardInfo shard in state.Shards)
            Look(shard.Shard, shard.Group);
        return steps;

        void Look(ShardId shard, GroupInfo group)
        {
            if (PlacementPlanner.CancelHopeless(state, shard, group) is { } hopeless)
            {
                steps.Add(hopeless);
            }
            else if (group.Change is { Kind: MemberChange.Add, Replica: RaftMember added })
            {
                if (client.IsReachable(added.NodeId))
                    _unreachableSince.Remove(added.Replica);
                else if (!_unreachableSince.TryAdd(added.Replica, now)
                        && Stopwatch.GetElapsedTime(_unreachableSince[added.Replica], now) > s_addPatience)
                    steps.Add(new CancelAddCommand(shard, added.Replica));
            }
        }
    }
}
