using System.Diagnostics;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Node.Monitoring;

/// <summary>Keeps a storage node unready after its start, until the replicas that it is to hold have caught up (R161).</summary>
/// <remarks>
/// A follower gets a mark, the index that its leader has applied. It has caught up if it reaches the mark within two seconds, and gets a
/// new mark otherwise, because its leader has gone on meanwhile. Once the node has caught up, it stays so for the rest of its run.
/// <para>The class is thread-safe.</para>
/// </remarks>
internal sealed class CatchUp(NodeCore core, OpenReplicas replicas, PeerHealth peers)
{
    private static readonly TimeSpan s_markLife = TimeSpan.FromSeconds(2), s_settleLimit = TimeSpan.FromSeconds(1);
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(250));

    /// <summary>How long a new node waits for the planner's next move, which it cannot foresee. The planner looks twice a second.</summary>
    private static readonly TimeSpan s_planningTime = TimeSpan.FromSeconds(1.5);

    private readonly Lock _gate = new();
    private readonly HashSet<ReplicaId> _caughtUp = [];
    private readonly Dictionary<ShardId, (LogIndex Index, long At)> _marks = [];
    private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly long _begunAt = Stopwatch.GetTimestamp();
    private long _movedAt;          // when the node last expected a replica, or zero
    private Task? _settled;

    /// <summary>Describes the progress, until the node has caught up.</summary>
    public IEnumerable<HealthProblem> FindProblems()
    {
        if (Review() is not { } progress)
            return [];
        List<string> parts = [$"Node {core.NodeId} is catching up, and has {progress.Done} of {progress.Total} replicas up to date."];
        if (progress.Missing.Count > 0)
            parts.Add($"{progress.Missing.Count:N0} must still be copied.");
        if (progress.EntriesBehind > 0)
            parts.Add($"It is {progress.EntriesBehind:N0} log entries behind.");
        HealthProblem problem = HealthProblem.Unhealthy(HealthProblemKinds.CatchingUp, core.NodeId, string.Join(' ', parts),
            "Stop no other node until then. `shardforge tasks` shows the replicas that are being copied.");
        return [problem with { Shards = [.. progress.Missing.Concat(progress.Behind).Select(static shard => shard.Value).Order()] }];
    }

    /// <summary>Gives a restarted node a moment to catch up, once, so that an open which had little to do returns a ready node.</summary>
    public Task SettleAsync(CancellationToken cancellationToken)
    {
        if (Review() is not { Missing.Count: 0 } || !core.Location.IsFormed
            || !PlacementPlanner.HasMajority(core.Metadata.State, core.Metadata.State.MetadataGroup.Replicas, core.IsReachable))
            return Task.CompletedTask;
        lock (_gate)
            return (_settled ??= Task.WhenAny(_done.Task, Task.Delay(s_settleLimit, core.Stopping))).WaitAsync(cancellationToken);
    }

    /// <summary>Runs until the node has caught up or stops.</summary>
    public Task RunAsync()
    {
        (int rounds, bool isDone) = (0, false);
        RecurringTask check = new("catch-up check", () => s_backoff.After(++rounds), CheckAsync);
        return core.Tasks.RepeatAsync(check with { StartsAtOnce = true, IsDone = () => isDone }, core.Stopping);

        async Task CheckAsync()
        {
            Progress? progress = Review();
            isDone = progress is null;
            if (progress is { NeedsReport: true })
                core.Metadata.OnSegmentBegan();
            if (progress is { NeedsMarks: true })
                Mark(await peers.CollectReportsAsync(withClientNodes: false, core.Stopping).ConfigureAwait(false));
        }
    }

    /// <returns>The progress, or null if the node has caught up or has no replicas to wait for.</returns>
    private Progress? Review()
    {
        if (_done.Task.IsCompleted || core.IsClient || core.Metadata is not { Rejection: null, Current: { } state }
            || state.FindNode(core.NodeId) is not { } own)
            return null;

        // The replicas of a cluster that this run has formed have missed nothing.
        ulong run = (ulong)core.Directory.Identity.OpenCount;
        if (!core.Location.IsFormed && core.Metadata.Record is { Version: ClusterState.FormationVersion } record
            && record.FindNode(core.NodeId)?.OpenCounter == run)
            return End();

        // A state without this run is from before the start, and may lack replicas that the node has been given since.
        bool isCurrent = !state.HasSeveralNodes || (own.OpenCounter == run && (core.Config.Role.Own is not { } entry
            || own.Listing.Name == entry.Name));

        // A new node may stand in for a member of a lost shard, so it waits. One that has restarted only needs time to find its peers.
        bool skipsLost = core.Location.IsFormed && Stopwatch.GetElapsedTime(_begunAt) > core.Live.OperationTimeout;
        NodeShare share = NodeShare.Of(state, own, core.IsReachable, skipsLost);

        // Until the cluster knows that the log has grown, it would accept a copy of the directory from before this start (R38).
        ulong start = core.Metadata.LogEndAtStart;
        Progress progress = new(share)
        {
            NeedsReport = isCurrent && state.HasSeveralNodes && core.Location.IsFormed && own.LogEnd <= start
                && (ulong)core.Directory.Log.DurablePosition > start,
        };
        lock (_gate)
        {
            foreach ((ShardId shard, ReplicaId replica) in share.Held.Where(held => !_caughtUp.Contains(held.Replica)))
            {
                if (shard == ShardId.Metadata ? HasMetadataCaughtUp(state, run) : HasCaughtUpLocked(shard, replica, progress))
                    _caughtUp.Add(replica);
                else
                    progress.Behind.Add(shard);
            }

            if (share.Missing.Count > 0 || (_movedAt == 0 && !core.Location.IsFormed))
                _movedAt = Stopwatch.GetTimestamp();
            bool expectsMove = _movedAt != 0 && Stopwatch.GetElapsedTime(_movedAt) < s_planningTime;
            if (!isCurrent || progress.Behind.Count > 0 || progress.NeedsReport || expectsMove)
                return progress;
        }

        return End();
    }

    private Progress? End()
    {
        _done.TrySetResult();
        return null;
    }

    private bool HasMetadataCaughtUp(ClusterState state, ulong run) =>
        core.Metadata.Replica is { } replica && (!state.HasSeveralNodes || replica.State.FindNode(core.NodeId)?.OpenCounter == run);

    private bool HasCaughtUpLocked(ShardId shard, ReplicaId replica, Progress progress)
    {
        if (replicas.FindShard(shard) is not { Fault: null } open || open.Replica != replica || replicas.FindGroup(shard) is not { } group)
            return false;
        if (open.IsServing || (group.Status.Members is [var only] && only.Replica == replica))
            return true;
        if (_marks.TryGetValue(shard, out (LogIndex Index, long At) mark))
        {
            progress.EntriesBehind += Math.Max(0, mark.Index.Value - group.AppliedIndex.Value);
            if (Stopwatch.GetElapsedTime(mark.At) < s_markLife)
                return group.AppliedIndex >= mark.Index;
        }

        progress.NeedsMarks |= group.Status.Members.Any(member => member.Replica == group.Status.Leader);
        return false;
    }

    // A deposed leader may not know it yet, so the highest index of all replicas is taken.
    private void Mark(Dictionary<string, NodeReport> reports)
    {
        long now = Stopwatch.GetTimestamp();
        lock (_gate)
        {
            foreach (IGrouping<int, ReplicaReport> shard in
                reports.Values.SelectMany(static node => node.Replicas).GroupBy(static replica => replica.Shard))
            {
                if (shard.Any(static replica => replica.IsLeader))
                    _marks[new ShardId(shard.Key)] = (new LogIndex(shard.Max(static replica => replica.AppliedIndex)), now);
            }
        }
    }

    private sealed class Progress(NodeShare share)
    {
        public IReadOnlyList<ShardId> Missing => share.Missing;

        public List<ShardId> Behind { get; } = [];

        public int Total => share.Held.Count + share.Missing.Count;

        public int Done => share.Held.Count - Behind.Count;

        public long EntriesBehind { get; set; }

        public bool NeedsMarks { get; set; }

        public bool NeedsReport { get; init; }
    }
}
