using System.Text.Json;
using ShardForge.Network;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>
/// Broadcasts strong table locks to all nodes, and collects the wait-for graph from them. There is one per node. Thread-safe.
/// </summary>
/// <remarks>A node that does not answer a claim loses its lock lease (R103).</remarks>
internal sealed class ClusterLocks : IPeerRequestHandler
{
    private static readonly TimeSpan s_relayAfter = TimeSpan.FromSeconds(1);

    private readonly TransactionContext _context;
    private readonly PeerBroadcast _peers;
    private int _isReviewing;

    public ClusterLocks(TransactionContext context, PeerBroadcast peers, AdvisoryLocks advisory)
    {
        (_context, _peers, Advisory) = (context, peers, advisory);
        Local = new NodeTableLocks { HasLeaseEnded = lease => context.Timestamps.Leases.HasEnded(lease), OnSilence = StartReview };
        Writers = new NodeWriters(Local);
        EarlyChecks = new EarlyDeadlockChecks(context.TimeProvider);
        Checks = new SharedDeadlockChecks(TryCollectAsync, context.Stopping);
        peers.Register(PeerService.TableLocks, this);
        context.RollCall!.Register(RollCallTopic.TableLocks, AnswerRollCallAsync);
        context.LockLease!.Prepare = () => CollectStrongLocksAsync(isNewLease: true);
    }

    public AdvisoryLocks Advisory { get; }

    public NodeTableLocks Local { get; }

    public NodeWriters Writers { get; }

    public EarlyDeadlockChecks EarlyChecks { get; }

    public SharedDeadlockChecks Checks { get; }

    public LocalLockQueues Queues { get; } = new();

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

    /// <param name="message">The session's strong locks.</param>
    /// <param name="isClaim">Whether the session will hold a lock if the answer is <see cref="StrongLockAnswer.Free"/>.</param>
    /// <returns>The least favourable answer of any node.</returns>
    public async Task<StrongLockAnswer> BroadcastAsync(StrongLockMessage message, bool isClaim)
    {
        ValueTask<StrongLockAnswer> here = AnswerAsync(message);
        Task<byte[]?[]?> others = TellOthersAsync(new LockRequest(message), isClaim);
        StrongLockAnswer own = await here.ConfigureAwait(false);
        if (await others.ConfigureAwait(false) is not { } replies)
            return StrongLockAnswer.Unavailable;
        StrongLockAnswer[] answers =
            [own, .. replies.Where(static reply => reply is [_]).Select(static reply => (StrongLockAnswer)reply![0])];
        if (answers.Max() == StrongLockAnswer.Incomplete)
            return StrongLockAnswer.Incomplete;
        return Array.IndexOf(answers, StrongLockAnswer.Refused) < 0 ? answers.Max() : StrongLockAnswer.Refused;
    }

    /// <returns>Null if a claim cannot be decided, because the metadata group does not answer or this node stops.</returns>
    private async Task<byte[]?[]?> TellOthersAsync(LockRequest request, bool isClaim)
    {
        try
        {
            // A single node asks nobody, and so never has to load the serializer.
            Lazy<byte[]> question = new(() => Encode(request));
            return [.. await (isClaim ? _context.RollCall!.AskAllAsync(RollCallTopic.TableLocks, question)
                : _context.RollCall!.AskOnceAsync(RollCallTopic.TableLocks, question)).ConfigureAwait(false)];
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return null;
        }
    }

    private async Task CollectStrongLocksAsync(bool isNewLease)
    {
        StrongLockMessage[] before = Local.ListForeign();
        Lazy<byte[]> question = new(static () => Encode(new LockRequest(Message: null) { AsksForStrongLocks = true }));
        List<byte[]> answers = await _context.RollCall!.AskAllAsync(RollCallTopic.TableLocks, question).ConfigureAwait(false);
        IEnumerable<StrongLockMessage> reported =
            answers.SelectMany(static answer => JsonSerializer.Deserialize(answer, LockJson.Default.StrongLocks)!);
        Local.Adopt(before, [.. reported], isNewLease);
    }

    private void StartReview()
    {
        if (Interlocked.Exchange(ref _isReviewing, 1) == 0)
            _context.Background.Track(ReviewAsync());
    }

    // Finds out whether the strong locks that are no longer renewed are still held.
    private async Task ReviewAsync()
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            await CollectStrongLocksAsync(isNewLease: false).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The locks stay, and the next waiter that meets them starts another review.
        }
        finally
        {
            Volatile.Write(ref _isReviewing, 0);
        }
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

    /// <summary>Returns a warning for each node whose sessions a graph lacks, and for each shard whose locks it lacks.</summary>
    public IEnumerable<string> DescribeMissing(WaitForGraph graph) => _peers.Others
        .Where(node => !graph.Reports.Any(report => report.Node == node.NodeId))
        .Select(static node => ClusterMonitor.DescribeSilent(node.NodeId))
        .Concat(graph.SilentShards.Select(static shard => $"Shard {shard} has no leader, so its advisory locks are not shown."));

    /// <summary>Collects the graph for a deadlock check. If some node cannot be reached from here, the others are asked for
    /// theirs.</summary>
    /// <remarks>When only the link between two nodes fails, both keep their locks at a third one. Only that node sees the whole cycle,
    /// but the victim may be on any node.</remarks>
    /// <returns>Null if the cluster did not answer.</returns>
    private async Task<WaitForGraph?> TryCollectAsync(CancellationToken cancellationToken)
    {
        Task<ClusterLockReport?> direct = TryCollectDirectlyAsync(cancellationToken);
        await ((Task)direct).WaitAsync(s_relayAfter, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        int members = _peers.Others.Count() + 1;
        ClusterLockReport? relayed = null;
        if (!cancellationToken.IsCancellationRequested
            && (!direct.IsCompleted || (await direct.ConfigureAwait(false))?.Nodes.Count != members))
        {
            byte[] question = Encode(new LockRequest(Message: null, AsksForAllNodes: true));
            relayed = (await Task.WhenAll(_peers.AskStorageNodes(PeerService.TableLocks, question)).ConfigureAwait(false))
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
        Task<LockReport> here = ReportAsync(advisory: []);
        List<ShardId> silent = [];
        List<AdvisoryLockEntry> advisory = await Advisory.ListAsync(silent, cancellationToken).ConfigureAwait(false);
        List<LockReport> reports = [await here.WaitAsync(cancellationToken).ConfigureAwait(false)];
        foreach (byte[]? answer in await others.WaitAsync(cancellationToken).ConfigureAwait(false))
        {
            if (answer is [_, ..])
                reports.Add(JsonSerializer.Deserialize(answer, LockJson.Default.LockReport)!);
        }

        return new ClusterLockReport(reports, advisory) { SilentShards = silent };
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        LockRequest asked = Decode(request.Payload.Span);
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return PeerReply.Copy(await AnswerAsync(asked, cancellationToken).ConfigureAwait(false));
    }

    public Task<byte[]> AnswerRollCallAsync(byte[] question) => AnswerAsync(Decode(question), _context.Stopping);

    private async Task<byte[]> AnswerAsync(LockRequest asked, CancellationToken cancellationToken) => asked switch
    {
        { Message: { } message } => [(byte)await AnswerAsync(message).ConfigureAwait(false)],
        { Probes: { } probes } =>
            JsonSerializer.SerializeToUtf8Bytes(Claims.FindConflicts(asked.Asker, probes), LockJson.Default.ClaimKeys),
        { WritersAt: not 0 } => JsonSerializer.SerializeToUtf8Bytes(Writers.Report(new(asked.WritersAt)), LockJson.Default.WritersReport),
        { AsksForStrongLocks: true } => JsonSerializer.SerializeToUtf8Bytes(Local.ListOwn(), LockJson.Default.StrongLocks),
        { AsksForAllNodes: true } => await TryCollectDirectlyAsync(cancellationToken).ConfigureAwait(false) is { } all
            ? JsonSerializer.SerializeToUtf8Bytes(all, LockJson.Default.ClusterLockReport) : [],
        _ => JsonSerializer.SerializeToUtf8Bytes(
            await ReportAsync(Advisory.ListLocal() ?? []).ConfigureAwait(false), LockJson.Default.LockReport),
    };

    private static byte[] Encode(LockRequest request) => JsonSerializer.SerializeToUtf8Bytes(request, LockJson.Default.LockRequest);

    private static LockRequest Decode(ReadOnlySpan<byte> bytes) => JsonSerializer.Deserialize(bytes, LockJson.Default.LockRequest)!;

    private Task<byte[]?[]> AskOthersAsync(LockRequest request) => _peers.AskAsync(PeerService.TableLocks, Encode(request));

    private async Task<LockReport> ReportAsync(List<AdvisoryLockEntry> advisory)
    {
        SessionReport?[] sessions = await Task.WhenAll(Local.Sessions.Select(ReportAsync)).ConfigureAwait(false);
        int[] settling =
            [.. Local.Sessions.Where(static each => each.IsDetached).Select(static each => each.ProcessId), .. Advisory.Releases.Values];
        List<WaitEdge> edges = Local.FindEdges();
        foreach ((object wanted, int waiter, int first) in Queues.ListParked())
        {
            // The queue of a row cannot be passed, as in PostgreSQL.
            if (wanted is (AdvisoryKey key, bool isShared))
                advisory.Add(new AdvisoryLockEntry(key, waiter, isShared, IsGranted: false));
            else
                edges.Add(new WaitEdge(waiter, first, IsOfQueueOrder: wanted is TableLock));
        }

        return new LockReport(_peers.NodeId, [.. sessions.OfType<SessionReport>()], [.. edges])
        {
            ParkedAdvisory = advisory.Count == 0 ? null : advisory,
            Settling = settling,
        };
    }

    private static async Task<SessionReport?> ReportAsync(LockingSession session)
    {
        (ClientTransaction? transaction, SessionWait? wait) = (session.Transaction, session.Wait);
        TableLock[] held;
        lock (session.Gate)
            held = [.. session.Held.Select(static each => each.Lock)];
        if (session.IsDetached || (transaction is null && wait is null && held.Length == 0))
            return null;
        OperationId[] blockers = transaction?.WaitsFor is { } holder ? [holder] : [];
        try
        {
            if (wait is { RowKey: { } key, Position: not { IsParked: true } } && transaction is not null)
                blockers = await transaction.Rows.FindBlockersAsync(key).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The shard has no leader, so the session waits for an election and not for another session.
        }

        return new SessionReport(session.ProcessId, transaction is null ? null : TransactionName.Of(transaction.Id), held, wait?.Report(),
            Array.ConvertAll(blockers, TransactionName.Of))
        {
            IsReleasingRows = transaction?.RowLocksReleased.IsCompleted == false,
        };
    }
}
