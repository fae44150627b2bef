using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Leases;

/// <summary>Gives the sessions of a node its current lease, and ends the node's earlier ones. Thread-safe.</summary>
/// <remarks>
/// The first session that needs a lease starts it. It is retired when nobody has used it for a while, so an idle node writes nothing.
/// </remarks>
internal sealed class NodeLeases(StoreClient client, string nodeId)
{
    private const int IdleRenewalsMax = 3;

    private readonly Lock _gate = new();
    private readonly BackgroundWork _renewing = new();
    private Use? _current;

    // A previous process may have left a lease behind, so the count starts at one.
    private int _abandonedCount = 1, _sweptCount;

    private sealed class Use(NodeLease lease)
    {
        public NodeLease Lease { get; } = lease;

        public TaskCompletionSource Started { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public int Count { get; set; }

        public int IdleRenewals { get; set; }
    }

    /// <summary>The unit in which all lease intervals are measured. Tests shorten it.</summary>
    public TimeSpan Round { get; set; } = TimeSpan.FromSeconds(1);

    public Guid? CurrentId => Volatile.Read(ref _current)?.Lease.Id;

    /// <summary>Returns a lease that is already stored, and that is renewed at least until <see cref="Release"/> is called.</summary>
    public async ValueTask<NodeLease> UseAsync(CancellationToken cancellationToken)
    {
        Use use;
        bool isNew;
        lock (_gate)
        {
            isNew = _current is null || _current.Lease.Ended.IsCancellationRequested;
            use = isNew ? new Use(new NodeLease(client, client.Context.NextId().ToGuid(), Round)) : _current!;
            (_current, use.Count, use.IdleRenewals) = (use, use.Count + 1, 0);
        }

        if (isNew)
            _renewing.Track(KeepAsync(use));
        try
        {
            await use.Started.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
            return use.Lease;
        }
        catch
        {
            Release(use.Lease);
            throw;
        }
    }

    public void Release(NodeLease lease)
    {
        lock (_gate)
        {
            if (_current?.Lease == lease)
                _current.Count--;
        }
    }

    /// <summary>Ends the stored leases of this node that it no longer renews, also those from before a restart.</summary>
    public async Task EndAbandonedAsync(CancellationToken cancellationToken)
    {
        int abandoned = Volatile.Read(ref _abandonedCount);
        if (abandoned == Volatile.Read(ref _sweptCount))
            return;
        foreach (LeaseRow row in await LeaseRows.ReadAllAsync(client, cancellationToken).ConfigureAwait(false))
        {
            if (row.Node == nodeId && row.Id != CurrentId)
                await LeaseRows.EndAsync(client, row.Id, count: null, cancellationToken).ConfigureAwait(false);
        }

        Volatile.Write(ref _sweptCount, abandoned);
    }

    /// <summary>Ends the lease when the node stops gracefully, so that nobody has to wait for the cluster to do it.</summary>
    public async Task GiveUpAsync(CancellationToken cancellationToken)
    {
        if (Volatile.Read(ref _current)?.Lease is not { } lease)
            return;
        lease.End();
        try
        {
            await LeaseRows.EndAsync(client, lease.Id, count: null, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The lease is no longer renewed, so the cluster will end it.
        }
    }

    /// <summary>Completes when the renewal loops have ended, after the node has stopped.</summary>
    public Task DrainAsync() => _renewing.DrainAsync(CancellationToken.None);

    private async Task KeepAsync(Use use)
    {
        Exception? failure = null;
        try
        {
            // Abandoned leases are ended first. Otherwise the first session after a restart would be blocked by the locks from before the
            // restart.
            await EndAbandonedAsync(client.Context.Stopping).ConfigureAwait(false);
            await LeaseRows.CreateAsync(client, use.Lease.Id, nodeId, client.Context.Stopping).ConfigureAwait(false);
            use.Started.SetResult();
            await use.Lease.KeepAsync(() => TryRetire(use)).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            failure = error;
        }

        lock (_gate)
            _current = _current == use ? null : _current;
        use.Lease.End();
        Interlocked.Increment(ref _abandonedCount);
        if (failure is not null)
            use.Started.TrySetException(failure);
    }

    private bool TryRetire(Use use)
    {
        lock (_gate)
        {
            if (use.Count > 0 || ++use.IdleRenewals <= IdleRenewalsMax)
                return false;
            _current = _current == use ? null : _current;
            return true;
        }
    }
}
