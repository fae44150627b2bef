using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Node.Monitoring;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Rows;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Node.Clients;

/// <summary>Admits client nodes, keeps them members while they run, and forgets them afterwards (R130, R131). Thread-safe.</summary>
/// <remarks><code>
/// admit    | 0 |   answer | 1 | storage node's id | cluster state |   or   | 0 | why not yet |
/// refresh  | 1 |   the lock leases have changed; answered when the node has the new list
/// ping     | 2 |
/// leave    | 3 |   the sender has stopped, and uses no lease any more
/// </code></remarks>
internal sealed class ClientMembership : IPeerRequestHandler
{
    public const string TaskName = "client node membership";
    public const byte Admit = 0;

    private const byte Refresh = 1, Ping = 2, Leave = 3;
    private const int MissedPingsMax = 5;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1), s_rememberedFor = TimeSpan.FromSeconds(30);

    // Each batch of ended leases moves the cluster's time ahead by 250 ms (R101), and the clock needs a pause to catch up.
    private static readonly TimeSpan s_pauseAfterEnd = TimeSpan.FromMilliseconds(500), s_leaveLimit = TimeSpan.FromMilliseconds(500);

    private readonly NodeCore _core;
    private readonly NodeLockLease _lease;
    private readonly PeerBroadcast _peers;
    private readonly long _startedAt = Stopwatch.GetTimestamp();
    private readonly HostingSignal _signal = new();
    private readonly ConcurrentDictionary<string, long> _leftAt = new(StringComparer.Ordinal);
    private Dictionary<LockLease, int> _missedPings = [];       // used by the loop only

    public ClientMembership(NodeCore core, TransactionContext context, PeerBroadcast peers)
    {
        (_core, _lease, _peers) = (core, context.LockLease!, peers);
        core.Network.Clients.IsMember = node => core.Metadata.ClientNodes.Contains(node);
        core.Metadata.HasClientLeft = HasLeft;
        core.Network.Register(PeerService.ClientNodes, this);
        if (!core.IsClient)
            return;

        // A node that did not know of this one yet would report its strong locks, and then not send their release.
        Func<Task> collectLocks = _lease.Prepare!;
        _lease.Prepare = async () =>
        {
            await peers.AskAsync(PeerService.ClientNodes, [Refresh]).ConfigureAwait(false);
            await collectLocks().ConfigureAwait(false);
        };
        core.Network.PeerStateChanged += (_, _) => _signal.Wake();
    }

    /// <summary>Whether a client node may be using a catalog lease, as far as this node can tell (R132).</summary>
    public bool MayHoldCatalogLease =>
        _core.Metadata.ClientNodes.Nodes.Count > 0 || _core.Network.Clients.WasAnyHeardWithin(KeyLeaseGrants.Life) || MayHaveForgottenOne;

    // A client node that is cut off does not see this node restart, and keeps the lease that the earlier run has granted.
    private bool MayHaveForgottenOne => Stopwatch.GetElapsedTime(_startedAt) < KeyLeaseGrants.Life && _core.Location.IsFormed
        && (_core.Config.ListenEndPoint is not null || _core.Config.ShareDirectory);

    /// <summary>Whether a client node has said that it has stopped.</summary>
    public bool HasLeft(string nodeId) => _leftAt.ContainsKey(nodeId);

    /// <summary>Runs until the node stops.</summary>
    /// <param name="health">Asks the storage nodes which groups they lead.</param>
    public Task RunAsync(PeerHealth health)
    {
        Task before = Task.CompletedTask, woken = Task.CompletedTask;
        RecurringTask task = new(TaskName, s_round, RunRoundAsync)
        {
            StartsAtOnce = true,
            WakeUp = () => _signal.Next,
            IsExpected = RecurringTask.IsOutage,
        };
        return _core.Tasks.RepeatAsync(task, _core.Stopping);

        Task RunRoundAsync()
        {
            (before, woken) = (woken, _signal.Next);
            return _core.IsClient ? StayAsync(before.IsCompleted, health) : SweepAsync();
        }
    }

    /// <summary>Tells the storage nodes that this client node has stopped. Call it after all calls were cancelled.</summary>
    public async Task LeaveAsync()
    {
        Task telling = Task.WhenAll(_core.Network.ConnectedNodes.Select(async node => (await _core.Network
            .SendAsync(node, PeerService.ClientNodes, PeerBuffer.Copy([Leave]), PeerPriority.Request, s_leaveLimit, CancellationToken.None)
            .ConfigureAwait(false)).Dispose()));
        await telling.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        switch (request.Payload.Span)
        {
            case [Admit]:
                return PeerReply.Copy(AnswerAdmission());
            case [Refresh]:
                await ((Task)_lease.RefreshAsync()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                break;
            case [Leave] when request.Peer is { Role: PeerRole.Client, Purpose: HandshakePurpose.Link }:
                _leftAt[request.From] = Stopwatch.GetTimestamp();
                _signal.Wake();
                break;
            case not [Ping]:
                throw new InvalidDataException($"{request.From} has sent an unknown request about client nodes.");
        }

        return PeerReply.Empty;
    }

    private byte[] AnswerAdmission()
    {
        MetadataWriter answer = new();
        try
        {
            _core.ThrowIfRejected();
            if (_core.Metadata.Current is not { FeatureLevel: >= FeatureLevels.MinSupported })
                throw new ShardUnavailableException($"Node {_core.NodeId} does not serve yet.");
            ClusterStateCodec.Write(answer.Flag(true).Text(_core.NodeId), _core.Metadata.State);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            answer.Flag(false).Text(error.Message);
        }

        return answer.ToArray();
    }

    // While a link was down, leaders may have moved, and somebody may have ended this node's lease.
    private async Task StayAsync(bool haveLinksChanged, PeerHealth health)
    {
        if (haveLinksChanged)
            await Task.WhenAll(health.CollectReportsAsync(withClientNodes: false, _core.Stopping), _lease.RefreshAsync())
                .ConfigureAwait(false);
        await _lease.BeginAsync().ConfigureAwait(false);
    }

    private async Task SweepAsync()
    {
        _core.Network.Clients.ForgetSilent(s_rememberedFor);
        foreach ((string node, _) in _leftAt.Where(static left => Stopwatch.GetElapsedTime(left.Value) > s_rememberedFor))
            _leftAt.TryRemove(node, out _);

        // A roll call may have ended the lease of a client node that is missing here.
        if (FindMissing().Length > 0)
            await _lease.RefreshAsync().ConfigureAwait(false);
        LockLease[] missing = _core.Metadata.Replica?.TryGetServingTerm(out _) == true ? FindMissing() : [];
        byte[]?[] answers = await Task.WhenAll(missing.Select(lease => HasLeft(lease.NodeId)
            ? Task.FromResult<byte[]?>(null) : _peers.AskAsync(lease.NodeId, PeerService.ClientNodes, [Ping]))).ConfigureAwait(false);
        _missedPings = missing.Where((_, i) => answers[i] is null)
            .ToDictionary(static lease => lease, lease => _missedPings.GetValueOrDefault(lease) + 1);
        LockLease[] gone = [.. _missedPings.Keys.Where(lease => HasLeft(lease.NodeId) || _missedPings[lease] >= MissedPingsMax)];
        if (gone.Length == 0)
            return;

        await _lease.EndAsync(gone).ConfigureAwait(false);
        await _lease.RefreshAsync().ConfigureAwait(false);
        _peers.Tell(PeerService.ClientNodes, [Refresh]);
        await Task.Delay(s_pauseAfterEnd, _core.Stopping).ConfigureAwait(false);
    }

    private LockLease[] FindMissing() => [.. _lease.All.Live.Where(lease => _core.Metadata.ClientNodes.Contains(lease.NodeId)
        && (HasLeft(lease.NodeId) || _core.Network.Clients.Find(lease.NodeId) is null))];
}
