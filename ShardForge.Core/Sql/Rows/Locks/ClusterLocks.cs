using System.Text.Json;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>
/// Broadcasts strong table locks to all nodes, and collects the wait-for graph from them. There is one per node. Thread-safe.
/// </summary>
/// <remarks>An unreachable node counts as having no locks. If it does have writers, their commits fail the epoch check (R47).</remarks>
internal sealed class ClusterLocks : IPeerRequestHandler
{
    private static readonly TimeSpan s_relayAfter = TimeSpan.FromSeconds(1);

    private readonly TransactionContext _context;
    private readonly PeerBroadcast _peers;
    private readonly OlderNodeGates _older;

    public ClusterLocks(TransactionContext context, PeerBroadcast peers, AdvisoryLocks advisory)
    {
        (_context, _peers, Advisory) = (context, peers, advisory);
        Writers = new NodeWriters(Local);
        EarlyChecks = new EarlyDeadlockChecks(context.TimeProvider);
        _older = new OlderNodeGates(Local, peers);
        peers.Register(PeerService.TableLocks, this);
        peers.Register(PeerService.TableGates, _older);
    }

    public AdvisoryLocks Advisory { get; }

    public NodeTableLocks Local { get; } = new();

    public NodeWriters Writers { get; }

    public EarlyDeadlockChecks EarlyChecks { get; }

    public NodeClaims Claims { get; } = new();

    /// <summary>Returns <see cref="NodeClaims.FindConflicts"/> over all nodes that answer (R110).</summary>
    public async Task<byte[][][]> FindClaimsAsync(Guid asker, ExclusionProbe[] probes)
    {
        Task<byte[]?[]> others = AskOthersAsync(new LockRequest(Message: null, Probes: probes, Asker: asker));
        byte[][][][] answers = [Claims.FindConflicts(asker, probes), .. (await others.ConfigureAwait(false))
            .Where(static answer => answer is [_, ..])
            .Select(static answer => JsonSerializer.Deserialize(answer, LockJson.Default.ClaimKeys)!)];
        return [.. probes.Select((_, i) => answers.SelectMany(answer => answer[i]).ToArray())];
    }

    /// <summary>Asks every node that answers for its part of a snapshot.</summary>
    public async Task<List<WritersReport>> CollectWritersAsync(Timestamp at)
    {
        Task<byte[]?[]> others = AskOthersAsync(new LockRequest(Message: null, WritersAt: at.Value));
        return [Writers.Report(at), .. (await others.ConfigureAwait(false)).Where(static answer => answer is [_, ..])
            .Select(static answer => JsonSerializer.Deserialize(answer, LockJson.Default.WritersReport)!)];
    }

    /// <returns>The least favourable answer of any node.</returns>
    public async Task<StrongLockAnswer> BroadcastAsync(StrongLockMessage message)
    {
        ValueTask<StrongLockAnswer> here = AnswerAsync(message);
        Task<byte[]?[]> others = AskOthersAsync(new LockRequest(message));
        bool isFreeAtOlder = _context.Features.AreKnown(FeatureLevels.Locks) || await _older.TellAsync(message).ConfigureAwait(false);
        byte[]?[] replies = await others.ConfigureAwait(false);
        StrongLockAnswer own = await here.ConfigureAwait(false);
        StrongLockAnswer[] answers =
            [own, .. replies.Where(static reply => reply is [_]).Select(static reply => (StrongLockAnswer)reply![0])];
        if (answers.Max() == StrongLockAnswer.Incomplete)
            return StrongLockAnswer.Incomplete;
        return isFreeAtOlder && Array.IndexOf(answers, StrongLockAnswer.Refused) < 0 ? answers.Max() : StrongLockAnswer.Refused;
    }

    private async ValueTask<StrongLockAnswer> AnswerAsync(StrongLockMessage message) =>
        await Local.AnswerAsync(message).ConfigureAwait(false) ? StrongLockAnswer.Free
        : Local.LacksStartOf(message) ? StrongLockAnswer.Incomplete
        : Local.IsContended(message) ? StrongLockAnswer.Contended : StrongLockAnswer.Refused;

    /// <summary>
    /// Collects the locks and waits of all sessions of the cluster. Every wait that lasts throughout the call is included.
    /// </summary>
    public async Task<WaitForGraph> CollectAsync(CancellationToken cancellationToken) =>
        (await CollectDirectlyAsync(cancellationToken).ConfigureAwait(false)).ToGraph();

    /// <summary>Returns a warning for each node whose sessions a graph lacks.</summary>
    public IEnumerable<string> DescribeMissing(WaitForGraph graph) => _peers.State.NodesExcept(_peers.NodeId)
        .Where(node => !graph.Reports.Any(report => report.Node == node.NodeId))
        .Select(static node => node.SupportedFeatureLevel < FeatureLevels.Locks
            ? $"Node {node.NodeId} runs an older version, which does not report its locks." : ClusterMonitor.DescribeSilent(node.NodeId));

    /// <summary>Collects the graph for a deadlock check. If some node cannot be reached from here, the others are asked for
    /// theirs.</summary>
    /// <remarks>When only the link between two nodes fails, both keep their locks at a third one. Only that node sees the whole cycle,
    /// but the victim may be on any node.</remarks>
    /// <returns>Null if the cluster did not answer.</returns>
    public async Task<WaitForGraph?> TryCollectAsync(CancellationToken cancellationToken)
    {
        Task<ClusterLockReport?> direct = TryCollectDirectlyAsync(cancellationToken);
        await ((Task)direct).WaitAsync(s_relayAfter, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        int members = _peers.State.NodesExcept(_peers.NodeId).Count() + 1;
        ClusterLockReport? relayed = null;
        if (_context.Features.AreKnown(FeatureLevels.Locks) && !cancellationToken.IsCancellationRequested
            && (!direct.IsCompleted || (await direct.ConfigureAwait(false))?.Nodes.Count != members))
        {
            relayed = (await AskOthersAsync(new LockRequest(Message: null, AsksForAllNodes: true)).ConfigureAwait(false))
                .Where(static answer => answer is [_, ..])
                .Select(static answer => JsonSerializer.Deserialize(answer, LockJson.Default.ClusterLockReport)!)
                .Where(report => report.Nodes.Exists(node => node.Node == _peers.NodeId)).MaxBy(static report => report.Nodes.Count);
        }

        ClusterLockReport? own = relayed?.Nodes.Count == members ? null : await direct.ConfigureAwait(false);
        return (own is null || relayed?.Nodes.Count > own.Nodes.Count ? relayed : own)?.ToGraph();
    }

    private async Task<ClusterLockReport?> TryCollectDirectlyAsync(CancellationToken cancellationToken)
    {
        try
        {
            return await CollectDirectlyAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return null;
        }
    }

    private async Task<ClusterLockReport> CollectDirectlyAsync(CancellationToken cancellationToken)
    {
        Task<byte[]?[]> others = AskOthersAsync(new LockRequest(Message: null));
        Task<LockReport> here = ReportAsync();
        List<AdvisoryLockEntry> advisory = await Advisory.ListAsync(cancellationToken).ConfigureAwait(false);
        List<LockReport> reports = [await here.WaitAsync(cancellationToken).ConfigureAwait(false)];
        foreach (byte[]? answer in await others.WaitAsync(cancellationToken).ConfigureAwait(false))
        {
            if (answer is [_, ..])
                reports.Add(JsonSerializer.Deserialize(answer, LockJson.Default.LockReport)!);
        }

        return new ClusterLockReport(reports, advisory);
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        LockRequest asked = JsonSerializer.Deserialize(request.Payload.Span, LockJson.Default.LockRequest)!;
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        if (asked.Probes is { } probes)
        {
            return PeerReply.Copy(
                JsonSerializer.SerializeToUtf8Bytes(Claims.FindConflicts(asked.Asker, probes), LockJson.Default.ClaimKeys));
        }

        if (asked.WritersAt != 0)
            return PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(Writers.Report(new(asked.WritersAt)),
                LockJson.Default.WritersReport));
        if (asked.AsksForAllNodes)
        {
            return await TryCollectDirectlyAsync(cancellationToken).ConfigureAwait(false) is { } all
                ? PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(all, LockJson.Default.ClusterLockReport)) : PeerReply.Empty;
        }

        return PeerReply.Copy(asked.Message is { } message ? [(byte)await AnswerAsync(message).ConfigureAwait(false)]
            : JsonSerializer.SerializeToUtf8Bytes(await ReportAsync().ConfigureAwait(false), LockJson.Default.LockReport));
    }

    private Task<byte[]?[]> AskOthersAsync(LockRequest request) => _peers.AskAsync(PeerService.TableLocks,
        JsonSerializer.SerializeToUtf8Bytes(request, LockJson.Default.LockRequest), static node => node >= FeatureLevels.Locks);

    private async Task<LockReport> ReportAsync()
    {
        SessionReport?[] sessions = await Task.WhenAll(Local.Sessions.Select(ReportAsync)).ConfigureAwait(false);
        return new LockReport(_peers.NodeId, [.. sessions.OfType<SessionReport>()], [.. Local.FindEdges()]);
    }

    private static async Task<SessionReport?> ReportAsync(LockingSession session)
    {
        (ClientTransaction? transaction, SessionWait? wait) = (session.Transaction, session.Wait);
        TableLock[] held;
        lock (session.Gate)
            held = [.. session.Held.Select(static each => each.Lock)];
        if (transaction is null && wait is null && held.Length == 0)
            return null;
        OperationId[] blockers = transaction?.WaitsFor is { } holder ? [holder] : [];
        try
        {
            if (wait?.RowKey is { } key && transaction is not null)
                blockers = await transaction.Rows.FindBlockersAsync(key).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The shard has no leader, so the session waits for an election and not for another session.
        }

        return new SessionReport(session.ProcessId, transaction is null ? null : TransactionName.Of(transaction.Id), held, wait?.Report(),
            Array.ConvertAll(blockers, TransactionName.Of));
    }
}
