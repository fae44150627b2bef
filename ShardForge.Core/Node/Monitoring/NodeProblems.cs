using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Transactions.History;

namespace ShardForge.Node.Monitoring;

/// <summary>Finds the health problems that only this node can see. <see cref="PeerHealth"/> carries them to the other nodes.</summary>
/// <remarks>Only <see cref="LoadCertificates"/> does I/O. Thread-safe.</remarks>
internal sealed class NodeProblems(NodeCore core, ReplicaFaults faults, DiskHealth disk, ReplicaLag lag, SnapshotWatch snapshots)
{
    public const string DivergenceRemedy = "Stop all nodes, and keep every directory, because each side may have writes that the other "
        + "lacks. Then build a new cluster with `shardforge recover` from the directories of the side that you want to keep.";

    // A session's snapshot is reported once it keeps this many times the usual history, and any snapshot when the sample alert fires.
    private const int LongSnapshotWindows = 6;
    private const double LongSnapshotSecondsMin = 30, LongSnapshotSecondsMax = 6 * 3_600;

    private readonly WatchedCertificate[] _certificates = [.. WatchedCertificate.AllOf(core.Config)];
    private volatile Func<IEnumerable<HealthProblem>>[] _sources = [];
    private volatile HostedShards? _hosted;

    /// <inheritdoc cref="Admin.NodeHealthReport.Advice"/>
    public IReadOnlyList<string>? Advice { get; set; }

    /// <summary>
    /// Adds a source of problems, while the node is being wired. The source is called for every status, on any thread, and must answer from
    /// memory. If several nodes report a problem of the same kind without a <see cref="HealthProblem.Node"/>, it is listed once.
    /// </summary>
    public void Add(Func<IEnumerable<HealthProblem>> source) => _sources = [.. _sources, source];

    public List<HealthProblem> Find(ClusterState state)
    {
        List<HealthProblem> problems = [.. disk.FindProblems(), .. FindDiverged(state), .. FindStopped(state), .. lag.Problems];
        string node = core.NodeId;

        // Outgoing connections carry their own replies, so a node with a wrong advertised address seems to work, although no peer can reach
        // it to give it a replica.
        string[] others = [.. state.NodesExcept(node).Select(static other => other.NodeId)];
        if (!core.IsClient && others.Any(core.Network.IsConnected) && !others.Any(core.Network.IsReachedBy))
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.NodeSilent, node,
                $"No other node has reached this one, which they are to dial at {core.Own?.Value}.",
                "If that stays so, set AdvertisedEndPoint to an address that they can dial."));
        }

        if (core.Metadata.ClockOffset is var offset && ClockOffsetException.IsExcessive(offset))
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.Clock, node, ClockOffsetException.Describe(offset, node),
                "Synchronize the clocks of all nodes, for example with NTP."));
        }

        (TimeSpan? oldestAge, string? idleScans) = snapshots.Look();
        if (idleScans is not null)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.HistoryHeld, node, idleScans, SnapshotWatch.Remedy));
        }
        else if (oldestAge is { } age && age.TotalSeconds
            > Math.Clamp(LongSnapshotWindows * state.HistoryWindow.TotalSeconds, LongSnapshotSecondsMin, LongSnapshotSecondsMax)
            && snapshots.FindOldestOwner() is var session && (session is not null || age.TotalSeconds > LongSnapshotSecondsMax))
        {
            string holder = session is null ? "A transaction or scan" : $"A snapshot of {session.Describe()}";
            string time = age.TotalHours >= 2 ? $"{(int)age.TotalHours} hours"
                : age.TotalMinutes >= 2 ? $"{(int)age.TotalMinutes} minutes" : $"{(int)age.TotalSeconds} seconds";
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.HistoryHeld, node,
                $"{holder} on node {node} has been open for {time}, and every value since then is kept for it.",
                "Let it finish, or find it with `shardforge sessions list` and terminate it."));
        }

        DateTime now = core.Config.TimeProvider.GetUtcNow().UtcDateTime;
        problems.AddRange(_certificates.Select(each => each.FindProblem(node, now)).OfType<HealthProblem>());
        if (core.Resources.Reads.IsDirectRefused)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.DirectReads, node,
                $"Node {node} reads SSTables through the page cache, because its volume or operating system has no direct I/O.",
                "Turn StorageResources.DirectReads off, or move the data to a volume that supports it, such as ext4 or XFS on Linux."));
        }

        if (core.Admission.Read() is (int waiting, _, IsOverloaded: true))
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.Overloaded, node,
                $"Node {node} is overloaded: it refuses statements and calls that wait too long, and {waiting:N0} wait for admission.",
                "Let clients pause before they retry, and reduce the load, add CPUs or nodes, or move a database."));
        }

        problems.AddRange(FindFailingTasks());
        problems.AddRange(core.Gateways.FindProblems());
        problems.AddRange(_sources.SelectMany(static source => source()));
        return problems;
    }

    /// <summary>Loads the certificates, which may have been renewed. This calls the user's functions or reads files.</summary>
    public void LoadCertificates()
    {
        Array.ForEach(_certificates, static each => each.Load());
        (core.Network.Options.Security as TlsConnectionSecurity)?.CloseUntrusted();
    }

    private IEnumerable<HealthProblem> FindDiverged(ClusterState state)
    {
        int[] shards = [.. ShardsHere(state).Where(faults.HasDiverged).Select(static shard => shard.Value)];
        if (shards.Length == 0)
            yield break;
        yield return HealthProblem.Unhealthy(HealthProblemKinds.LogsDiverged, core.NodeId,
            $"{ProblemText.Replicas(shards, core.NodeId, "has", "have")} stopped, because the logs have diverged: this node has committed "
            + "writes that the leader lacks. A majority has run with an older copy of a data directory, such as a volume snapshot.",
            DivergenceRemedy) with
        { Shards = shards };
    }

    // A failed log stops all replicas for the same reason, which makes one problem.
    private IEnumerable<HealthProblem> FindStopped(ClusterState state) =>
        ShardsHere(state).Where(shard => !faults.HasDiverged(shard))
            .Select(shard => (Shard: shard.Value, Why: faults.WhyStopped(shard))).Where(static each => each.Why is not null)
            .GroupBy(static each => each.Why!, static each => each.Shard, StringComparer.Ordinal)
            .Select(stopped => DescribeStopped([.. stopped], stopped.Key));

    // Every other node asks every second, and the state rarely changes.
    private ShardId[] ShardsHere(ClusterState state) => (_hosted is { } hosted && hosted.Version == state.Version ? hosted
        : _hosted = new(state.Version, [.. state.ReplicasOn(core.NodeId).Select(static replica => replica.Shard)])).Shards;

    private HealthProblem DescribeStopped(int[] shards, string why) => HealthProblem.Unhealthy(
        HealthProblemKinds.ReplicaStopped, core.NodeId,
        $"{ProblemText.Replicas(shards, core.NodeId, "has stopped", "have stopped")}: {ProblemText.Sentence(why)}",
        "Remove the cause, and restart the node unless it recovers by itself. If its files are corrupt, move its directory away, "
        + "start it with an empty one, and keep the old one until the node is ready. If it has the only copy, restore a backup.") with
    { Shards = shards };

    private IEnumerable<HealthProblem> FindFailingTasks()
    {
        foreach (BackgroundTaskStatus task in core.Tasks.Recurring)
        {
            string subject = $"The background task \"{task.Name}\" on node {core.NodeId}", error = ProblemText.Sentence(task.LastError);
            if (task.State == BackgroundTaskState.Failing)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.TaskFailing, core.NodeId,
                    $"{subject} has failed {task.Failures:N0} times in a row: {error}", "Remove the cause. The task keeps trying.");
            }
            else if (task.State == BackgroundTaskState.Failed)
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.TaskFailing, core.NodeId,
                    $"{subject} was ended by an error: {error}", "Restart the node, and report the error as a bug.");
            }
        }
    }

    private sealed record HostedShards(ulong Version, ShardId[] Shards);
}
