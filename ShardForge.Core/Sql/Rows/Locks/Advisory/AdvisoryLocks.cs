using System.Collections.Concurrent;
using System.Collections.ObjectModel;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>A node's access to the cluster's advisory locks. Thread-safe.</summary>
/// <remarks>
/// Each lock is a replicated row with its holders and its wait queue, so it survives leader changes. The transaction that releases a lock
/// also grants it to the next waiters (R70), and then notifies their nodes. The message may be lost, so waiters also poll the row. Holders
/// and waiters whose node lease has expired are ignored.
/// <para>The only storage node of a cluster keeps the same queues in memory, until another node needs them (R78).</para>
/// </remarks>
internal sealed class AdvisoryLocks : IPeerRequestHandler
{
    private const int KeysPerTransactionMax = 64;

    private static readonly TimeSpan s_poll = TimeSpan.FromMilliseconds(500), s_retryPause = TimeSpan.FromMilliseconds(50);

    private static readonly TransactionOptions s_options = new() { MaxAttempts = 1_000, FailsOnFullDisk = true };

    private readonly ConcurrentDictionary<AdvisoryRequest, TaskCompletionSource> _waiting = new();
    private readonly StoreClient _client;
    private readonly PeerBroadcast _peers;
    private readonly CatalogVersions _catalogs;
    private readonly Lock _gate = new();

    // The last lease under which the locks were in memory.
    private volatile NodeLease? _keeper;

    public AdvisoryLocks(StoreClient client, PeerBroadcast peers, CatalogVersions catalogs)
    {
        (_client, _peers, _catalogs) = (client, peers, catalogs);
        peers.Register(PeerService.AdvisoryGrants, this);
    }

    /// <summary>The releases that have not ended, each with its session's process id.</summary>
    public ConcurrentDictionary<object, int> Releases { get; } = new();

    // Without the only storage node, nobody could take a lock anyway. So no request waits longer because the locks are in its memory.
    private bool IsAlone => !_peers.State.NodesExcept(_peers.NodeId).Any();

    /// <returns>The cluster's locks, or null unless this node has them in memory.</returns>
    public List<AdvisoryLockEntry>? ListLocal() =>
        _keeper is { Ended.IsCancellationRequested: false } lease ? lease.Locks!.TryList() : null;

    /// <summary>
    /// Lists each lock's holders, and then its waiters in queue order. The list is a consistent snapshot of the whole cluster, taken during
    /// the call. It lacks the locks of the shards that do not answer, which are added to <paramref name="silent"/>, and those in the memory
    /// of another node.
    /// </summary>
    public async Task<List<AdvisoryLockEntry>> ListAsync(List<ShardId> silent, CancellationToken cancellationToken)
    {
        if (ListLocal() is { } local)
            return local;
        List<AdvisoryLockEntry> entries = [];
        Dictionary<Guid, bool> isAlive = [];
        foreach ((AdvisoryKey key, AdvisoryQueue queue) in await ReadAllAsync(silent, cancellationToken).ConfigureAwait(false))
        {
            await RemoveEndedAsync(queue, isAlive, cancellationToken).ConfigureAwait(false);
            entries.AddRange(queue.ToEntries(key));
        }

        return entries;
    }

    /// <summary>
    /// Acquires the lock or joins its queue. After an exception the caller must call <see cref="ReleaseAsync"/>, unless
    /// <paramref name="beforeWrite"/> has not been called.
    /// </summary>
    /// <exception cref="OperationCanceledException">The call was cancelled, or the lease has expired and is now marked as
    /// ended.</exception>
    public async Task<AdvisoryOutcome> RequestAsync(
        AdvisoryKey key, AdvisoryRequest request, NodeLease lease, bool waits, Action? beforeWrite, CancellationToken cancellationToken)
    {
        AdvisoryOutcome outcome = default;
        Action<AdvisoryKey, AdvisoryQueue> change = (_, queue) =>
        {
            beforeWrite?.Invoke();
            outcome = queue.Request(request, waits);
        };
        if (!await TryChangeLocalAsync([key], lease, change, cancellationToken).ConfigureAwait(false))
        {
            await RecallAsync(lease, cancellationToken).ConfigureAwait(false);
            await ChangeAsync([key], change, alwaysWrites: false, cancellationToken).ConfigureAwait(false);
        }
        else if (lease.IsCertain)
        {
            return outcome;
        }

        await RequireAliveAsync(lease, cancellationToken).ConfigureAwait(false);
        return outcome;
    }

    /// <summary>Waits until a queued request is granted. After an exception the caller must call <see cref="ReleaseAsync"/>.</summary>
    public async Task<AdvisoryOutcome> WaitAsync(
        AdvisoryKey key, AdvisoryRequest request, NodeLease lease, CancellationToken cancellationToken)
    {
        try
        {
            while (true)
            {
                Task granted = (_waiting[request] = new(TaskCreationOptions.RunContinuationsAsynchronously)).Task;
                AdvisoryOutcome outcome = await PollAsync(key, request, lease, cancellationToken).ConfigureAwait(false);
                if (outcome != AdvisoryOutcome.Queued)
                    return outcome;
                await granted.WaitAsync(s_poll, cancellationToken)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                cancellationToken.ThrowIfCancellationRequested();
            }
        }
        finally
        {
            _waiting.TryRemove(request, out _);
        }
    }

    /// <summary>Releases locks and withdraws requests. Retries until it succeeds or the lease ends, which also frees them.</summary>
    public async Task ReleaseAsync((AdvisoryKey Key, AdvisoryRequest Request)[] locks, NodeLease lease)
    {
        if (lease.Locks?.TryRelease(locks) is { } granted)
        {
            Wake(granted);
            return;
        }

        ILookup<AdvisoryKey, AdvisoryRequest> byKey = locks.ToLookup(static each => each.Key, static each => each.Request);
        Action<AdvisoryKey, AdvisoryQueue> change = (key, queue) => queue.Remove(byKey[key].Contains);
        foreach (AdvisoryKey[] keys in byKey.Select(static each => each.Key).Chunk(KeysPerTransactionMax))
        {
            await RetryAsync(lease, async () =>
            {
                // Write the row even if it lacks the request, so that a commit which is still in flight with the request conflicts.
                if (!await TryChangeLocalAsync(keys, lease, change, lease.Ended).ConfigureAwait(false))
                    await ChangeAsync(keys, change, alwaysWrites: true, lease.Ended).ConfigureAwait(false);
            }).ConfigureAwait(false);
        }
    }

    /// <summary>Waits a moment for a release of the lock, and returns whether it has ended.</summary>
    /// <exception cref="ShardUnavailableException">The lock's shard does not answer.</exception>
    public async Task<bool> PollReleaseAsync(AdvisoryKey key, Task release, CancellationToken cancellationToken)
    {
        await _client.Context.Reads.AskAsync(AdvisoryRows.KeyOf(key), readAt: null, cancellationToken).ConfigureAwait(false);
        await release.WaitAsync(s_poll, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        return release.IsCompleted;
    }

    /// <inheritdoc cref="AdvisoryQueue.Promote"/>
    public async Task PromoteAsync(AdvisoryKey key, int processId, NodeLease lease, CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(lease.Ended, cancellationToken);
        Action<AdvisoryKey, AdvisoryQueue> change = (_, queue) => queue.Promote(processId);
        if (!await TryChangeLocalAsync([key], lease, change, either.Token).ConfigureAwait(false))
            await ChangeAsync([key], change, alwaysWrites: false, either.Token).ConfigureAwait(false);
    }

    /// <summary>Begins to store the locks once the cluster has grown, so that the others need not wait if this node dies.</summary>
    public void StoreUnlessAlone()
    {
        if (_keeper is not null && !IsAlone)
            BeginStoring();
    }

    /// <summary>Removes the holders and waiters whose lease has expired from all locks.</summary>
    /// <returns>False if a shard has not answered, so that some may be left.</returns>
    public async Task<bool> RemoveEndedAsync(CancellationToken cancellationToken)
    {
        List<ShardId> silent = [];
        Dictionary<Guid, bool> isAlive = [];
        List<AdvisoryKey> stale = [];
        foreach ((AdvisoryKey key, AdvisoryQueue queue) in await ReadAllAsync(silent, cancellationToken).ConfigureAwait(false))
        {
            if (await RemoveEndedAsync(queue, isAlive, cancellationToken).ConfigureAwait(false))
                stale.Add(key);
        }

        foreach (AdvisoryKey[] keys in stale.Chunk(KeysPerTransactionMax))
            await ChangeAsync(keys, static (_, _) => { }, alwaysWrites: false, cancellationToken).ConfigureAwait(false);
        return silent.Count == 0;
    }

    /// <summary>
    /// Handles another node's message that a request was granted. The message only wakes the waiter, which then reads the row. An empty
    /// message asks for the locks in memory to be stored.
    /// </summary>
    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Payload.IsEmpty)
            BeginStoring();
        else
            TryWake(AdvisoryRequest.Parse(System.Text.Encoding.ASCII.GetString(request.Payload.Span)));
        return new(PeerReply.Empty);
    }

    private static async Task RetryAsync(NodeLease lease, Func<Task> step)
    {
        while (!lease.Ended.IsCancellationRequested)
        {
            try
            {
                await step().ConfigureAwait(false);
                return;
            }
            catch (Exception error) when (SystemTransactions.IsOutage(error))
            {
                await Task.Delay(s_retryPause, lease.Ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    /// <returns>False if the locks are in their rows, which then have all that this node has kept in memory.</returns>
    private async ValueTask<bool> TryChangeLocalAsync(
        AdvisoryKey[] keys, NodeLease lease, Action<AdvisoryKey, AdvisoryQueue> change, CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            if (lease.Locks is null)
                _client.Context.Background.Track(DecideAsync(lease, lease.Locks = new()));
        }

        await lease.Locks.Decided.WaitAsync(cancellationToken).ConfigureAwait(false);
        if (lease.Locks.TryChange(keys, change) is not { } granted)
        {
            await lease.Locks.Stored.WaitAsync(cancellationToken).ConfigureAwait(false);
            return false;
        }

        Wake(granted);
        return true;
    }

    // This node marks its lease and then reads all leases. Another one stores its lease and then reads them too (RecallAsync). So one of
    // the two sees the other. Without another lease, all that the rows of the locks may still have is void.
    private async Task DecideAsync(NodeLease lease, LocalAdvisoryLocks locks)
    {
        if (!IsAlone)
        {
            locks.NoteStored();
            return;
        }

        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            if (await LeaseRows.MarkAsync(_client, lease.Id, keepsLocks: true, lease.Ended).ConfigureAwait(false)
                && await LeaseRows.ReadAllAsync(_client, lease.Ended).ConfigureAwait(false) is [var only] && only.Id == lease.Id)
            {
                // A request to store them that arrives before this moment is repeated.
                _keeper = lease;
                locks.Open();
                return;
            }
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The requests go to the rows, and report the outage themselves if it lasts.
        }

        await StoreAsync(lease, ReadOnlyDictionary<AdvisoryKey, AdvisoryQueue>.Empty).ConfigureAwait(false);
    }

    private void BeginStoring()
    {
        if (_keeper is { } lease && lease.Locks!.TryClose() is { } queues)
            _client.Context.Background.Track(StoreAsync(lease, queues));
    }

    // No other node makes a request before the mark is gone. If this one dies meanwhile, the mark and the rows end with its lease.
    // A row that has a holder was written by an earlier attempt, or by another node after the cluster had ended this lease.
    private async Task StoreAsync(NodeLease lease, IReadOnlyDictionary<AdvisoryKey, AdvisoryQueue> queues)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        foreach (AdvisoryKey[] keys in queues.Keys.Chunk(KeysPerTransactionMax))
        {
            await RetryAsync(lease, () => ChangeAsync(
                keys, (key, queue) => queue.FillIfFree(queues[key]), alwaysWrites: true, lease.Ended)).ConfigureAwait(false);
        }

        // A lease that was given up here may still be stored. Its mark then stands for the locks that have not reached their rows.
        if (lease.Ended.IsCancellationRequested)
            return;
        lease.Locks!.NoteStored();
        await RetryAsync(lease, () => LeaseRows.MarkAsync(_client, lease.Id, keepsLocks: false, lease.Ended)).ConfigureAwait(false);
    }

    /// <summary>Returns when no other node keeps locks in memory. None can begin to while this lease exists.</summary>
    private async ValueTask RecallAsync(NodeLease lease, CancellationToken cancellationToken)
    {
        while (!lease.Locks!.MayUseRows && (await LeaseRows.ReadAllAsync(_client, cancellationToken).ConfigureAwait(false))
            .Exists(row => row.KeepsLocks && row.Id != lease.Id))
        {
            _peers.Tell(PeerService.AdvisoryGrants, []);
            await Task.Delay(s_retryPause, cancellationToken).ConfigureAwait(false);
        }

        lease.Locks.MayUseRows = true;
    }

    private ValueTask<List<(AdvisoryKey, AdvisoryQueue)>> ReadAllAsync(List<ShardId> silent, CancellationToken cancellationToken) =>
        AdvisoryRows.ReadAllAsync(_client, _catalogs, silent, cancellationToken);

    private bool TryWake(AdvisoryRequest request) => _waiting.GetValueOrDefault(request)?.TrySetResult() is not null;

    private async Task<AdvisoryOutcome> PollAsync(
        AdvisoryKey key, AdvisoryRequest request, NodeLease lease, CancellationToken cancellationToken)
    {
        try
        {
            if (lease.Locks is not { Stored.IsCompleted: true })
                return await RequestAsync(key, request, lease, waits: true, beforeWrite: null, cancellationToken).ConfigureAwait(false);
            (byte[]? value, _) =
                await _client.Context.Reads.AskAsync(AdvisoryRows.KeyOf(key), readAt: null, cancellationToken).ConfigureAwait(false);
            AdvisoryQueue queue = AdvisoryRows.Read(key, value);
            if (queue.Holders.Contains(request))
                return AdvisoryOutcome.Granted;
            return queue.Waiters.Contains(request) && !await RemoveEndedAsync(queue, [], cancellationToken).ConfigureAwait(false)
                ? AdvisoryOutcome.Queued
                : await RequestAsync(key, request, lease, waits: true, beforeWrite: null, cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (error.IsTransient || error is OutcomeUnknownException)
        {
            // Keep waiting through a leader election. A longer outage ends the lease, which cancels the wait.
            return AdvisoryOutcome.Queued;
        }
    }

    private async Task RequireAliveAsync(NodeLease lease, CancellationToken cancellationToken)
    {
        if (!await LeaseRows.ExistsAsync(_client, lease.Id, cancellationToken).ConfigureAwait(false))
            lease.End();
        lease.Ended.ThrowIfCancellationRequested();
    }

    private async Task ChangeAsync(
        AdvisoryKey[] keys, Action<AdvisoryKey, AdvisoryQueue> change, bool alwaysWrites, CancellationToken cancellationToken)
    {
        ReadOnlyMemory<byte>[] rows = Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)AdvisoryRows.KeyOf(key));
        List<AdvisoryRequest> granted = await _client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                byte[]?[] values = await transaction.GetForUpdateAsync(rows, cancellation).ConfigureAwait(false);
                Dictionary<Guid, bool> isAlive = [];
                List<AdvisoryRequest> next = [];
                for (int i = 0; i < keys.Length; i++)
                {
                    AdvisoryQueue queue = AdvisoryRows.Read(keys[i], values[i]);
                    AdvisoryRequest[] waiters = [.. queue.Waiters];
                    await RemoveEndedAsync(queue, isAlive, cancellation).ConfigureAwait(false);
                    change(keys[i], queue);
                    next.AddRange(waiters.Intersect(queue.Holders));
                    if (AdvisoryRows.Write(queue) is var value && (alwaysWrites || !value.AsSpan().SequenceEqual(values[i])))
                        transaction.PutOwned(rows[i].ToArray(), value);
                }

                return next;
            },
            s_options, cancellationToken).ConfigureAwait(false);
        Wake(granted);
    }

    private void Wake(List<AdvisoryRequest> granted)
    {
        foreach (AdvisoryRequest request in granted)
        {
            if (!TryWake(request))
                _peers.Tell(PeerService.AdvisoryGrants, System.Text.Encoding.ASCII.GetBytes(request.ToString()));
        }
    }

    /// <returns>Whether the queue had a holder or waiter whose lease has expired.</returns>
    private async ValueTask<bool> RemoveEndedAsync(AdvisoryQueue queue, Dictionary<Guid, bool> isAlive, CancellationToken cancellationToken)
    {
        bool hasEnded = false;
        foreach (AdvisoryRequest request in queue.All)
        {
            if (!isAlive.ContainsKey(request.Lease))
                isAlive[request.Lease] = await LeaseRows.ExistsAsync(_client, request.Lease, cancellationToken).ConfigureAwait(false);
            hasEnded |= !isAlive[request.Lease];
        }

        if (hasEnded)
            queue.Remove(request => !isAlive[request.Lease]);
        return hasEnded;
    }
}
