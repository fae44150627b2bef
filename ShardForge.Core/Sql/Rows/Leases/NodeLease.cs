using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Leases;

/// <summary>
/// A heartbeat that shows the cluster that a node is alive, while its sessions have advisory locks or temporary objects (R71).
/// </summary>
/// <remarks><code>
/// every 2 s                          the node increments the counter in its row
/// 10 s after the last renewal        the lease is in doubt: no statement of its sessions starts
/// then, three failures in a row      the node gives the lease up, and its sessions are terminated
/// 15 s without a new count           the cluster ends the lease (LeaseSweep)
/// </code>
/// Each side measures on its own clocks (R03). The node measures from before its request, so it stops first. Doubt alone ends
/// nothing: a process that was paused at a breakpoint renews its lease and continues, unless the cluster has ended it meanwhile.
/// </remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "The source has no timer and no wait handle; late callers may still look at its token.")]
internal sealed class NodeLease(StoreClient client, Guid id, TimeSpan round)
{
    public const int SilentRoundsMax = 15;

    private const int RenewalRounds = 2, AttemptRounds = 3, CertainRounds = 10, FailuresMax = 3;

    private readonly LeaseClock _clock = new();
    private readonly CancellationTokenSource _ended = new();
    private TaskCompletionSource _renewed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _renewedAt = TimeProvider.System.GetTimestamp();      // a new lease clock has gained nothing on this one

    public Guid Id { get; } = id;

    /// <summary>A token that is cancelled once the lease has expired or was given up. An ended lease is never revived.</summary>
    public CancellationToken Ended => _ended.Token;

    /// <summary>Whether the lease was renewed so recently that the cluster cannot have ended it.</summary>
    public bool IsCertain =>
        !Ended.IsCancellationRequested && _clock.GetElapsedTime(Volatile.Read(ref _renewedAt)) < CertainRounds * round;

    /// <summary>Where the advisory locks under this lease are (R78), or null before the first request for one.</summary>
    public LocalAdvisoryLocks? Locks { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    public void End() => _ = _ended.CancelAsync();

    /// <summary>Waits while the lease is in doubt.</summary>
    /// <returns>False if the lease has ended.</returns>
    public async ValueTask<bool> ConfirmAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(Ended, cancellationToken);
        while (Volatile.Read(ref _renewed).Task is var renewed && !IsCertain)
        {
            if (Ended.IsCancellationRequested)
                return false;
            cancellationToken.ThrowIfCancellationRequested();
            await renewed.WaitAsync(either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return true;
    }

    /// <summary>Renews the lease until it has ended, the node stops, or <paramref name="retires"/> says that nobody needs it.</summary>
    public async Task KeepAsync(Func<bool> retires)
    {
        CancellationToken stopping = client.Context.Stopping;
        for (int failures = 0; failures < FailuresMax || IsCertain;)
        {
            await Task.Delay(failures == 0 ? RenewalRounds * round : round / 10, stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (stopping.IsCancellationRequested || Ended.IsCancellationRequested || retires())
                return;
            long begun = _clock.GetTimestamp();
            using CancellationTokenSource limit = new(AttemptRounds * round, TimeProvider.System);
            try
            {
                if (!await LeaseRows.RenewAsync(client, Id, limit.Token).ConfigureAwait(false))
                    return;
                failures = 0;
                Volatile.Write(ref _renewedAt, begun);
                Interlocked.Exchange(ref _renewed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
            }
            catch (Exception error) when (SystemTransactions.IsOutage(error))
            {
                failures++;
            }
        }
    }
}
