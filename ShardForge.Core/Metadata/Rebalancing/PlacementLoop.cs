using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Plans placement while this node's replica leads the metadata group: has the steps recorded that <see cref="PlacementPlanner"/>
/// decides on. <see cref="GroupStepRunner"/> carries them out.</summary>
/// <remarks>
/// <code>
/// metadata group's leader   plan → AddReplica, RemoveReplica, PreferLeader, RemoveNode          a bounded number of steps under way
/// the node named            creates the replica's log and opens it
/// the shard's leader        brings the replica level, adds it / takes it out / hands leadership over → EndAdd, EndChange
///                           splits the shard → EndSplit
///                           takes out a member that the metadata group does not name, or a dead one that keeps a step from its end
/// the node named            deletes a replica that the metadata group names no more (R41)
/// </code>
/// All of it is remembered in the metadata group alone: after a crash or a change of leaders, the next leader finds the step in the state
/// and goes on.
/// <para>Threads: one loop.</para></remarks>
internal sealed class PlacementLoop(MetadataOptions options, KnownClusterState known, MetadataClient client, CancellationToken stop)
{
    /// <summary>Steps under way at a time, over the whole cluster: what a move costs is read, sent and written beside the callers'
    /// work.</summary>
    private const int ChangesMax = 4;

    /// <summary>How long a node on which a replica is to be added may be out of reach before the step is given up.</summary>
    private static readonly TimeSpan s_addPatience = TimeSpan.FromSeconds(15);

    private static readonly TimeSpan s_planInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan s_waitsInterval = TimeSpan.FromSeconds(5);

    private readonly Dictionary<ReplicaId, long> _unreachableSince = [];
    private string _lastWaits = "";
    private long _waitsLookedAt = Stopwatch.GetTimestamp();

    public async Task RunAsync()
    {
        while (true)
        {
            ClusterState seen = known.State;
            if (client.Replica is { } replica && replica.TryGetServingTerm(out Term _))
            {
                ClusterState state = replica.State;
                LogWaits(state);
                foreach (MetadataCommand step in Cancellations(state).Concat(PlacementPlanner.Plan(state, client.IsReachable, ChangesMax)))
                {
                    ProposalResult result = await MetadataClient.ProposeHereAsync(replica, step, stop).ConfigureAwait(false);
                    if (result.Status == ProposalStatus.Applied)
                        MetadataLog.Placed(options.Logger, options.NodeId, step.ToString(), result.Outcome);
                    else
                        break;
                }
            }

            await known.WaitForNewsAsync(seen.Version, s_planInterval).ConfigureAwait(false);
        }
    }

    /// <summary>Logs which steps wait for nodes that are down: once, and again when there are others.</summary>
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

    /// <summary>Additions that are given up: their node is gone for good, or has been out of reach for too long.</summary>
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
