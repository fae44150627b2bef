using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Repair;

/// <summary>Makes a leader of 0.5 keep its log while a replica of this node catches up (R240).</summary>
/// <remarks>
/// That version drops the log six seconds after a snapshot, so under heavy writes it sends one snapshot after another. But it keeps up to
/// 1 GiB for a node that has begun to copy its replica. This class begins such a copy, and reads nothing of it. One round at a time.
/// </remarks>
internal sealed class OldLeaderLogs(NodeCore core, OpenReplicas replicas, ReplicaReadService service)
{
    // The leader ends a session after two minutes without a request.
    private static readonly TimeSpan s_renewal = TimeSpan.FromMinutes(1);

    private readonly Dictionary<ShardId, (string Leader, long Session, long BegunAt)> _copies = [];

    public async Task RunRoundAsync()
    {
        Dictionary<ShardId, string> wanted = [];
        foreach ((ShardId shard, IRaftGroup group) in replicas.Groups)
        {
            if (group is RaftGroup raft && shard != ShardId.Metadata && (raft.Receiver.IsCatchingUp || raft.SnapshotsIn.IsReceiving)
                && raft.Backlog.OldLeader is { } leader)
            {
                wanted[shard] = leader;
            }
        }

        // The leader's pin outlasts its session by a few seconds, so a renewal leaves no gap.
        foreach ((ShardId shard, (string leader, long session, long begunAt)) in _copies.ToArray())
        {
            if (string.Equals(wanted.GetValueOrDefault(shard), leader, StringComparison.Ordinal)
                && Stopwatch.GetElapsedTime(begunAt) < s_renewal)
            {
                wanted.Remove(shard);
                continue;
            }

            _copies.Remove(shard);
            await service.EndAsync(leader, session).ConfigureAwait(false);
        }

        foreach ((ShardId shard, string leader) in wanted)
        {
            CopyRequest request = new(CopyRequestKind.BeginCopy, shard.Value);
            if (await service.AskAsync(leader, request, core.Stopping).ConfigureAwait(false) is { } answer)
                _copies[shard] = (leader, new MetadataReader(answer).Int64(), Stopwatch.GetTimestamp());
        }
    }
}
