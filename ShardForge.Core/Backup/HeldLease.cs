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

    /// <summary>Whether the lease was acquired. If not, another caller holds it.</summary>
    public bool IsHeld { get; }

    /// <summary>A token that is cancelled when the lease may have passed to another caller.</summary>
    public CancellationToken Lost => _lost.Token;

    /// <summary>
    /// Tries to acquire a job's lease. <paramref name="patience"/> limits the wait for another holder, and null means no limit.
    /// </summary>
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
            // The lease will expire by itself.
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
