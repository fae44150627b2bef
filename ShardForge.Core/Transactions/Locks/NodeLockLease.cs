using ShardForge.Common;
using ShardForge.Metadata.Group;
using ShardForge.Replication.Locks;

namespace ShardForge.Transactions.Locks;

/// <summary>The lease under which this node's transactions hold their row, key and table locks (R100). Thread-safe.</summary>
/// <remarks>
/// The lease is never renewed, so it costs nothing while all nodes answer. It ends when this node misses a <see cref="RollCall"/>. The
/// node learns of that with its next timestamp, and begins another lease when a transaction next wants a lock.
/// </remarks>
internal sealed class NodeLockLease(
    TransactionContext context, string nodeId, Func<MetadataCommand, CancellationToken, ValueTask<MetadataOutcome>> propose)
{
    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(100), s_giveUpLimit = TimeSpan.FromMilliseconds(200);

    private readonly Lock _gate = new();
    private Task _beginning = Task.CompletedTask;
    private ulong _ready;

    public string NodeId => nodeId;

    /// <summary>The number that tells this process from the node's earlier and later ones.</summary>
    public ulong Run { get; } = context.NextId().High;

    /// <summary>The leases of all nodes, as of this node's last timestamp from the oracle.</summary>
    public LockLeases All => context.Timestamps.Leases;

    /// <summary>The number of the lease under which locks may be taken now, or zero if one has to begin first.</summary>
    public ulong Current => Volatile.Read(ref _ready) is var ready && !All.HasEnded(ready) ? ready : 0;

    /// <summary>The work between the beginning of a lease and its first lock, which is collecting the strong table locks (R103).</summary>
    public Func<Task>? Prepare { get; set; }

    /// <summary>Begins a lease unless there is one. The task never fails, and also ends if the node stops.</summary>
    public Task BeginAsync()
    {
        lock (_gate)
            return _beginning.IsCompleted && Current == 0 ? _beginning = BeginInBackgroundAsync() : _beginning;
    }

    /// <summary>Ends the leases of nodes that have not answered.</summary>
    /// <exception cref="ShardUnavailableException">The metadata group did not answer in time.</exception>
    public Task EndAsync(IEnumerable<LockLease> leases) =>
        Task.WhenAll(leases.Select(lease => AskAsync(token => propose(new EndLockLeaseCommand(lease.Number), token))));

    /// <summary>Ends the lease when the node stops gracefully, so that no roll call has to wait for it. Never fails.</summary>
    public async Task GiveUpAsync()
    {
        if (Current is not (> 0 and ulong own) || All.Live.Count == 1)
            return;
        try
        {
            using Deadline soon = new(s_giveUpLimit, TimeProvider.System, context.Stopping);
            await propose(new EndLockLeaseCommand(own), soon.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The majority may have stopped already. The next roll call ends the lease.
        }
    }

    /// <summary>Returns the leases as of a moment after the call began.</summary>
    /// <exception cref="ShardUnavailableException">The oracle did not answer in time.</exception>
    public async Task<LockLeases> RefreshAsync()
    {
        await AskAsync(context.Timestamps.NextAsync).ConfigureAwait(false);
        return All;
    }

    private async Task BeginInBackgroundAsync()
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        RoundTripCounter.Leave();
        while (Current == 0 && !context.Stopping.IsCancellationRequested)
        {
            try
            {
                LockLeases leases = await RefreshAsync().ConfigureAwait(false);
                if (leases.Live.FirstOrDefault(lease => lease.Run == Run && lease.NodeId == nodeId) is { Number: > 0 } own)
                {
                    await (Prepare?.Invoke() ?? Task.CompletedTask).ConfigureAwait(false);
                    Volatile.Write(ref _ready, own.Number);
                    continue;
                }

                await AskAsync(token => propose(new BeginLockLeaseCommand(nodeId, Run, leases.Version), token)).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
            {
                await Task.Delay(s_retryPause, context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async Task AskAsync<T>(Func<CancellationToken, ValueTask<T>> call)
    {
        using Deadline deadline = context.StartBackground();
        try
        {
            await call(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw Unavailable(deadline, error);
        }
    }

    public ShardUnavailableException Unavailable(Deadline deadline, Exception error) => new(
        $"The metadata group, which knows the nodes that may hold locks, did not answer within {deadline.Limit.TotalSeconds:0.###} s."
        + $"{context.Router.Problems} Nothing was written.", error)
    {
        Waited = deadline.Limit,
    };
}
