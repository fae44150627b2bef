using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Routing;

namespace ShardForge.Node.Monitoring;

/// <summary>
/// Keeps the latest health report of every other node, so that a status shows the whole cluster without a request of its own.
/// </summary>
/// <remarks>The reports also name the leaders of the shards of which this node has no replica. Thread-safe.</remarks>
internal sealed class PeerHealth(NodeCore core, OpenReplicas replicas, Router router)
{
    /// <summary>The number of unanswered requests in a row after which a connected node is reported.</summary>
    private const int MissesMax = 10;

    private const int NodesPerCall = 3, CallsPerPollMax = 3, ReportsPerCallMax = 9;

    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(1), s_askAgain = TimeSpan.FromMilliseconds(20);

    private readonly ConcurrentDictionary<string, Known> _known = new(StringComparer.Ordinal);
    private HashSet<ShardId> _unclaimed = [];           // used by the polling loop only
    private long _lastRound;
    private int _callsSincePoll;

    /// <summary>The latest report of a connected node, or null if there is none.</summary>
    public NodeHealthReport? Of(string nodeId) => core.Network.IsConnected(nodeId) ? _known.GetValueOrDefault(nodeId)?.Report : null;

    /// <summary>Whether a connected node has stopped answering.</summary>
    public bool IsSilent(string nodeId) => _known.GetValueOrDefault(nodeId)?.Misses >= MissesMax;

    /// <summary>Drops the report of a node whose link is lost, and the answers on their way. The node may return as another run.</summary>
    public void OnLink(string nodeId, bool isConnected)
    {
        if (!isConnected && core.Metadata.Current?.FindNode(nodeId) is not null)
            _known[nodeId] = new Known(Report: null, Interlocked.Increment(ref _lastRound), Misses: 0);
    }

    /// <summary>Asks the connected nodes that have not reported as members yet, for about a second at most.</summary>
    public async Task AwaitFirstReportsAsync(CancellationToken cancellationToken)
    {
        for (long begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < s_askLimit;)
        {
            long round = Interlocked.Increment(ref _lastRound);
            await Task.WhenAll(FindUnheard().Select(node => AskAsync(node, round, cancellationToken))).ConfigureAwait(false);
            if (!FindUnheard().Any())
                return;
            await Task.Delay(s_askAgain, cancellationToken).ConfigureAwait(false);
        }

        IEnumerable<string> FindUnheard() => ConnectedNodes(core.Metadata.State)
            .Where(node => Of(node)?.Problems.Any(static problem => problem.Kind == HealthProblemKinds.NotMember) != false);
    }

    /// <summary>Asks every node for its health, which it knows without I/O, and corrects the router's cache of leaders.</summary>
    /// <remarks>
    /// In a large cluster in which all is well, only some calls ask, so that a node reads about nine reports for each. The metadata group's
    /// leader places shards by the reports, and lets no more than three calls pass.
    /// </remarks>
    public async Task PollAsync(ClusterState state)
    {
        int nodeCount = _known.Count + 1, calls = Math.Min(nodeCount / NodesPerCall, CallsPerPollMax);
        if (replicas.FindGroup(ShardId.Metadata) is not { Status.IsLeader: true })
            calls = Math.Max(calls, nodeCount / ReportsPerCallMax);
        if (++_callsSincePoll < calls && IsAllWell(state))
            return;
        _callsSincePoll = 0;
        long round = Interlocked.Increment(ref _lastRound);
        string?[] believed = [.. state.Shards.Select(shard => router.GetLeader(shard.Shard))];
        string[] nodes = [.. ConnectedNodes(state)];
        foreach (string gone in _known.Keys.Except(nodes, StringComparer.Ordinal))
            _known.TryRemove(gone, out _);
        Dictionary<string, NodeHealthReport> answers = new(StringComparer.Ordinal);
        foreach ((string node, NodeHealthReport? report) in
            await Task.WhenAll(nodes.Select(node => AskAsync(node, round, core.Stopping))).ConfigureAwait(false))
        {
            if (report is not null)
                answers[node] = report;
        }

        CorrectLeaders(state, believed, answers);
    }

    /// <summary>Asks every node for its full report, for which it measures its disk. Nodes that do not answer are left out.</summary>
    public async Task<Dictionary<string, NodeReport>> CollectReportsAsync(bool withClientNodes, CancellationToken cancellationToken)
    {
        Dictionary<string, NodeReport> reports = new(StringComparer.Ordinal);
        if (core.Metadata.Current is not { } state)
            return reports;
        long round = Interlocked.Increment(ref _lastRound);
        IEnumerable<NodeInfo> clients = withClientNodes ? core.Metadata.ClientNodes.Nodes : [];
        string[] nodes = [.. ConnectedNodes(state), .. clients.Select(static node => node.NodeId).Where(node => !core.IsThisNode(node))];
        byte[]?[] answers = await Task.WhenAll(nodes.Select(node => AdminPeers.AskAsync(
            core.Network, node, AdminPeers.Encode(AdminQuestion.Report), s_askLimit, cancellationToken))).ConfigureAwait(false);
        foreach ((string node, byte[]? answer) in nodes.Zip(answers))
        {
            if (AdminPeers.TryRead(answer, AdminJson.Default.NodeReport) is not { } report)
                continue;
            reports[node] = report;
            if (state.FindNode(node) is not null)
                Learn(node, report.Health, round);
            foreach (ReplicaReport led in report.Replicas.Where(static replica => replica.IsLeader))
                router.Remember(new ShardId(led.Shard), node);
        }

        return reports;
    }

    private async Task<(string, NodeHealthReport?)> AskAsync(string node, long round, CancellationToken cancellationToken)
    {
        byte[]? answer = await AdminPeers.AskAsync(core.Network, node, AdminPeers.Encode(AdminQuestion.Health), s_askLimit,
            cancellationToken).ConfigureAwait(false);
        NodeHealthReport? report = AdminPeers.TryRead(answer, AdminJson.Default.NodeHealthReport);
        Learn(node, report, round);
        return (node, report);
    }

    private bool IsAllWell(ClusterState state) => state.NodesExcept(core.NodeId).All(node => core.Network.IsSound(node.NodeId)
        && _known.GetValueOrDefault(node.NodeId) is { Misses: 0, Report: { IsCold: false, Problems: [], BadLinks: [] } });

    private IEnumerable<string> ConnectedNodes(ClusterState state) =>
        state.NodesExcept(core.NodeId).Select(static node => node.NodeId).Where(core.Network.IsConnected);

    // Answers may arrive out of order, so the one to the later request is kept.
    private void Learn(string node, NodeHealthReport? report, long round)
    {
        Known known = _known.AddOrUpdate(
            node,
            static (_, answer) => answer,
            static (_, old, answer) =>
                answer.Round < old.Round ? old : answer.Report is null ? old with { Misses = old.Misses + 1 } : answer,
            new Known(report, round, report is null ? 1 : 0));
        if (known.Report?.Gateways is { } gateways)
            core.Gateways.Learn(node, gateways);
        if (report?.OwnedSince is { } since)
            core.Ownership.Extend(since);
        if (report?.Leads.Contains(ShardId.Metadata.Value) == true)
            core.Metadata.NoteLeader(node);
    }

    // The router learns leaders only from requests. Without this, an idle node would name a leader that has long stepped down, or none.
    private void CorrectLeaders(ClusterState state, string?[] believed, Dictionary<string, NodeHealthReport> answers)
    {
        ILookup<int, string> claims = answers.SelectMany(static answer => answer.Value.Leads, static (answer, shard) => (answer.Key, shard))
            .ToLookup(static claim => claim.shard, static claim => claim.Key);
        HashSet<ShardId> unclaimed = [];
        for (int i = 0; i < believed.Length; i++)
        {
            ShardId shard = state.Shards[i].Shard;
            string? leader = believed[i];
            if (claims.Contains(shard.Value))
            {
                if (!claims[shard.Value].Contains(leader, StringComparer.Ordinal))
                    router.Remember(shard, claims[shard.Value].First());
            }
            else if (leader is not null && state.Shards[i].Group.Replicas.All(replica => HasSpoken(replica.NodeId))
                && (core.IsThisNode(leader) ? replicas.FindGroup(shard)?.Status.IsLeader != true : answers.ContainsKey(leader)))
            {
                // One round may fall between the two halves of a leadership transfer, so it takes two.
                unclaimed.Add(shard);
                if (_unclaimed.Contains(shard))
                    router.Forget(shard, leader);
            }
        }

        _unclaimed = unclaimed;

        // A node that is slow to answer, or runs an older build, may be the new leader.
        bool HasSpoken(string node) => answers.ContainsKey(node) || core.IsThisNode(node) || !core.Network.IsConnected(node);
    }

    private sealed record Known(NodeHealthReport? Report, long Round, int Misses);
}
