using System.Collections.Concurrent;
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

    public AdvisoryLocks(StoreClient client, PeerBroadcast peers, CatalogVersions catalogs)
    {
        (_client, _peers, _catalogs) = (client, peers, catalogs);
        peers.Register(PeerService.AdvisoryGrants, this);
    }

    /// <summary>The releases that have not ended, each with its session's process id.</summary>
    public ConcurrentDictionary<object, int> Releases { get; } = new();

    /// <summary>
    /// Lists each lock's holders, and then its waiters in queue order. The list is a consistent snapshot of the whole cluster, taken during
    /// the call. It lacks the locks of the shards that do not answer, which are added to <paramref name="silent"/>.
    /// </summary>
    public async Task<List<AdvisoryLockEntry>> ListAsync(List<ShardId> silent, CancellationToken cancellationToken)
    {
        List<AdvisoryLockEntry> entries = [];
        Dictionary<Guid, bool> isAlive = [];
        foreach ((AdvisoryKey key, AdvisoryQueue queue) in await ReadAllAsync(silent, cancellationToken).ConfigureAwait(false))
        {
            await RemoveEndedAsync(queue, isAlive, cancellationToken).ConfigureAwait(false);
            entries.AddRange(queue.Holders.Select(each => new AdvisoryLockEntry(key, each.Session, each.IsShared, IsGranted: true)));
            entries.AddRange(queue.Waiters.Select(each => new AdvisoryLockEntry(key, each.Session, each.IsShared, IsGranted: false)));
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
        await ChangeAsync([key], (_, queue) =>
        {
            beforeWrite?.Invoke();
            outcome = queue.Request(request, waits);
        }, alwaysWrites: false, cancellationToken).ConfigureAwait(false);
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
    public async Task ReleaseAsync(IEnumerable<(AdvisoryKey Key, AdvisoryRequest Request)> locks, NodeLease lease)
    {
        ILookup<AdvisoryKey, AdvisoryRequest> byKey = locks.ToLookup(static each => each.Key, static each => each.Request);
        Queue<AdvisoryKey[]> parts = new(byKey.Select(static each => each.Key).Chunk(KeysPerTransactionMax));
        while (!lease.Ended.IsCancellationRequested && parts.TryPeek(out AdvisoryKey[]? keys))
        {
            try
            {
                // Write the row even if it lacks the request, so that a commit which is still in flight with the request conflicts.
                await ChangeAsync(keys, (key, queue) => queue.Remove(byKey[key].Contains), alwaysWrites: true, lease.Ended)
                    .ConfigureAwait(false);
                parts.Dequeue();
            }
            catch (Exception error) when (SystemTransactions.IsOutage(error))
            {
                await Task.Delay(s_retryPause, lease.Ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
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
    public Task PromoteAsync(AdvisoryKey key, int processId, CancellationToken cancellationToken) =>
        ChangeAsync([key], (_, queue) => queue.Promote(processId), alwaysWrites: false, cancellationToken);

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
    /// Handles another node's message that a request was granted. The message only wakes the waiter, which then reads the row.
    /// </summary>
    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        TryWake(AdvisoryRequest.Parse(System.Text.Encoding.ASCII.GetString(request.Payload.Span)));
        return new(PeerReply.Empty);
    }

    private ValueTask<List<(AdvisoryKey, AdvisoryQueue)>> ReadAllAsync(List<ShardId> silent, CancellationToken cancellationToken) =>
        AdvisoryRows.ReadAllAsync(_client, _catalogs, silent, cancellationToken);

    private bool TryWake(AdvisoryRequest request) => _waiting.GetValueOrDefault(request)?.TrySetResult() is not null;

    private async Task<AdvisoryOutcome> PollAsync(
        AdvisoryKey key, AdvisoryRequest request, NodeLease lease, CancellationToken cancellationToken)
    {
        try
        {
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
