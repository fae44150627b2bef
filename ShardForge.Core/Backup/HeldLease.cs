using ShardForge.Transactions;

namespace ShardForge.Backup;

/// <summary>A <see cref="ClusterLease"/> that is renewed until it is disposed of.</summary>
internal sealed class HeldLease : IAsyncDisposable
{
    private static readonly TimeSpan s_renewal = ClusterLease.Life / 4, s_look = TimeSpan.FromMilliseconds(500);

    private readonly ClusterLease _lease;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _ended = new(), _lost = new();
    private readonly Task _renewing;

    private HeldLease(ClusterLease lease, TimeProvider time, bool isHeld)
    {
        (_lease, _time, IsHeld) = (lease, time, isHeld);
        _renewing = isHeld ? RenewAsync() : Task.CompletedTask;
    }

    /// <summary>False: another one has it.</summary>
    public bool IsHeld { get; }

    /// <summary>Cancelled where another one may do the job by now.</summary>
    public CancellationToken Lost => _lost.Token;

    /// <summary>Takes the lease of a job.</summary>
    /// <param name="client">Notes it in the cluster.</param>
    /// <param name="name">Of the job.</param>
    /// <param name="patience">How long to wait for another owner; null: until it ends.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public static async Task<HeldLease> TryTakeAsync(
        StoreClient client, string name, TimeSpan? patience, CancellationToken cancellationToken)
    {
        ClusterLease lease = new(client, name);
        TimeProvider time = client.Context.TimeProvider;
        long begun = time.GetTimestamp();
        while (!await lease.TryHoldAsync(telling: 0, cancellationToken).ConfigureAwait(false))
        {
            if (patience is { } limit && time.GetElapsedTime(begun) >= limit)
                return new HeldLease(lease, time, isHeld: false);
            await Task.Delay(s_look, time, cancellationToken).ConfigureAwait(false);
        }

        return new HeldLease(lease, time, isHeld: true);
    }

    public async ValueTask DisposeAsync()
    {
        await _ended.CancelAsync().ConfigureAwait(false);
        await _renewing.ConfigureAwait(false);
        try
        {
            if (IsHeld)
                await _lease.ReleaseAsync(CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException or OperationCanceledException)
        {
            // It runs out.
        }

        _ended.Dispose();
        _lost.Dispose();
    }

    private async Task RenewAsync()
    {
        long renewed = _time.GetTimestamp();
        while (true)
        {
            try
            {
                await Task.Delay(s_renewal, _time, _ended.Token).ConfigureAwait(false);
                long asked = _time.GetTimestamp();
                if (!await _lease.TryHoldAsync(telling: 0, _ended.Token).ConfigureAwait(false))
                    break;
                renewed = asked;
            }
            catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException)
            {
                return;
            }
            catch (ShardForgeException)
            {
                if (_time.GetElapsedTime(renewed) >= ClusterLease.Life)
                    break;
            }
        }

        await _lost.CancelAsync().ConfigureAwait(false);
    }
}
