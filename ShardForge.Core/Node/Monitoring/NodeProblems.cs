using System.Security.Cryptography.X509Certificates;
using ShardForge.Metadata;
using ShardForge.Transactions.History;

namespace ShardForge.Node.Monitoring;

/// <summary>Finds the health problems that only this node can see. <see cref="PeerHealth"/> carries them to the other nodes.</summary>
/// <remarks>Only <see cref="LoadCertificate"/> does I/O. Thread-safe.</remarks>
internal sealed class NodeProblems(NodeCore core, ReplicaFaults faults, DiskHealth disk, ReplicaLag lag, SnapshotWatch snapshots)
{
    /// <summary>A certificate is reported this long before it expires, or in the last tenth of its life if that is shorter.</summary>
    private static readonly TimeSpan s_certificateWarning = TimeSpan.FromDays(14);

    private volatile Func<IEnumerable<HealthProblem>>[] _sources = [];
    private volatile Validity? _certificate;

    /// <summary>
    /// Adds a source of problems, while the node is being wired. The source is called for every status, on any thread, and must answer from
    /// memory. If several nodes report a problem of the same kind without a <see cref="HealthProblem.Node"/>, it is listed once.
    /// </summary>
    public void Add(Func<IEnumerable<HealthProblem>> source) => _sources = [.. _sources, source];

    public List<HealthProblem> Find(ClusterState state)
    {
        List<HealthProblem> problems = [.. disk.FindProblems(), .. FindStopped(state), .. lag.Problems];
        string node = core.NodeId;

        // Outgoing connections carry their own replies, so a node with a wrong advertised address seems to work, although no peer can reach
        // it to give it a replica.
        string[] others = [.. state.NodesExcept(node).Select(static other => other.NodeId)];
        if (others.Any(core.Network.IsConnected) && !others.Any(core.Network.IsReachedBy))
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

        if (snapshots.Look().Problem is { } idleScans)
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.HistoryHeld, node, idleScans, SnapshotWatch.Remedy));
        if (DescribeCertificate() is { } certificate)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.Certificate, node, $"The certificate of node {node} {certificate}",
                "Give the node a valid certificate in PeerTls. Without one, it cannot open new connections to other nodes."));
        }

        if (core.Resources.Reads.IsDirectRefused)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.DirectReads, node,
                $"Node {node} reads SSTables through the page cache, because its volume or operating system has no direct I/O.",
                "Turn StorageResources.DirectReads off, or move the data to a volume that supports it, such as ext4 or XFS on Linux."));
        }

        problems.AddRange(FindFailingTasks());
        problems.AddRange(core.Gateways.FindProblems());
        problems.AddRange(_sources.SelectMany(static source => source()));
        return problems;
    }

    /// <summary>Loads the certificate, which may have been renewed. This calls the user's function or reads a file.</summary>
    public void LoadCertificate()
    {
        if (core.Config.PeerTls is not { } tls)
            return;
        try
        {
            X509Certificate2 certificate = tls.Certificate();
            _certificate = new Validity(certificate.NotBefore.ToUniversalTime(), certificate.NotAfter.ToUniversalTime(), Error: null);
        }
        catch (Exception error)
        {
            _certificate = new Validity(default, default, error.Message);
        }
    }

    private string? DescribeCertificate()
    {
        if (_certificate is not { } valid)
            return null;
        if (valid.Error is { } error)
            return $"cannot be loaded: {ProblemText.Sentence(error)}";
        DateTime now = core.Config.TimeProvider.GetUtcNow().UtcDateTime;
        TimeSpan left = valid.Until - now;
        return now < valid.From ? $"is not valid before {valid.From:u}."
            : left <= TimeSpan.Zero ? $"expired at {valid.Until:u}."
            : left < s_certificateWarning && left < (valid.Until - valid.From) / 10 ? $"expires at {valid.Until:u}."
            : null;
    }

    // A failed log stops all replicas for the same reason, which makes one problem.
    private IEnumerable<HealthProblem> FindStopped(ClusterState state) =>
        from replica in state.ReplicasOn(core.NodeId)
        let why = faults.WhyStopped(replica.Shard)
        where why is not null
        group replica.Shard.Value by why into stopped
        select DescribeStopped([.. stopped], stopped.Key);

    private HealthProblem DescribeStopped(int[] shards, string why) => HealthProblem.Unhealthy(
        HealthProblemKinds.ReplicaStopped, core.NodeId,
        $"{ProblemText.Replicas(shards, core.NodeId, "has stopped", "have stopped")}: {ProblemText.Sentence(why)}",
        "Remove the cause, and restart the node unless it recovers by itself. If its files are corrupt, restart it with an empty "
        + "directory, or restore a backup if it has the only copy.") with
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

    private sealed record Validity(DateTime From, DateTime Until, string? Error);
}
