using ShardForge.Consensus;

namespace ShardForge.Node.Monitoring;

/// <summary>Finds replicas that are far behind: this node's own, and the followers of the shards that it leads.</summary>
/// <remarks>
/// Lag is measured in time, because a thousand entries are a moment in a busy shard and a day in a quiet one. Each replica gets a mark, the
/// commit index at some time, and a new one when it has reached it. A replica lags if its mark is older than 30 seconds. One loop calls
/// <see cref="Review"/>; any thread reads <see cref="Problems"/>.
/// </remarks>
internal sealed class ReplicaLag(NodeCore core, OpenReplicas replicas)
{
    /// <summary>The number of reviews that must find a replica behind, so that a pause of the whole process is not taken for lag.</summary>
    private const int ReviewsMin = 3;

    private static readonly TimeSpan s_lagMax = TimeSpan.FromSeconds(30);

    private Dictionary<ReplicaId, Mark> _marks = [];
    private volatile HealthProblem[] _problems = [];

    public IReadOnlyList<HealthProblem> Problems => _problems;

    public void Review()
    {
        TimeProvider time = core.Config.TimeProvider;
        long now = time.GetTimestamp();
        Dictionary<ReplicaId, Mark> marks = [];
        List<(string Node, int Shard)> lagging = [], overtaken = [];
        foreach ((ShardId shard, IRaftGroup group) in replicas.Groups)
        {
            RaftStatus status = group.Status;
            foreach (RaftMember member in status.Fault is null ? status.Members : [])
            {
                if (status.IsLeader && shard != ShardId.Metadata && group.NeedsSnapshot(member.Replica))
                    overtaken.Add((member.NodeId, shard.Value));

                // A follower on a node that is gone is reported with its node.
                LogIndex? reached = member.Replica == group.LocalReplica ? group.AppliedIndex
                    : status.IsLeader && core.IsReachable(member.NodeId) ? group.MatchedBy(member.Replica) : null;
                if (reached is not { } index)
                    continue;
                Mark mark = marks[member.Replica] = _marks.TryGetValue(member.Replica, out Mark old) && index < old.Index
                    ? old with { Reviews = old.Reviews + 1 }
                    : new Mark(group.CommitIndex, now, Reviews: 0);
                if (mark.Reviews >= ReviewsMin && time.GetElapsedTime(mark.At, now) > s_lagMax)
                    lagging.Add((member.NodeId, shard.Value));
            }
        }

        _marks = marks;
        _problems = [.. ByNode(lagging, Describe), .. ByNode(overtaken, DescribeSnapshots)];
    }

    /// <summary>Makes one problem for each node, of all its shards.</summary>
    public static IEnumerable<HealthProblem> ByNode(
        IEnumerable<(string Node, int Shard)> replicas, Func<string, int[], HealthProblem> describe) =>
        replicas.GroupBy(static each => each.Node, static each => each.Shard, StringComparer.Ordinal)
            .Select(node => describe(node.Key, [.. node.Distinct().Order()]));

    public static HealthProblem DescribeSnapshots(string nodeId, int[] shards) => HealthProblem.Degraded(
        HealthProblemKinds.SnapshotNeeded, nodeId,
        $"{ProblemText.Replicas(shards, nodeId, "needs", "need")} a snapshot, because the retained log does not reach back far enough.",
        $"Node {nodeId} gets whole shards by itself when it is up, and `shardforge tasks` shows them. Stop no other node until then.") with
    { Shards = shards };

    public static HealthProblem Describe(string nodeId, int[] shards) => HealthProblem.Degraded(
        HealthProblemKinds.ReplicaLagging, nodeId,
        $"{ProblemText.Replicas(shards, nodeId, "is", "are")} more than {s_lagMax.TotalSeconds:0} seconds behind.",
        $"Check the disk, CPU and network of node {nodeId}. After a restart it catches up by itself.") with
    { Shards = shards };

    private readonly record struct Mark(LogIndex Index, long At, int Reviews);
}
