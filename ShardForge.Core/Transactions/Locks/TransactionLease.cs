using ShardForge.Common;

namespace ShardForge.Transactions.Locks;

/// <summary>Ties a transaction to the lock lease that its node had when the transaction took its first lock (R100).</summary>
/// <remarks>Only the transaction's thread takes the lease. Any thread may ask whether it has ended.</remarks>
internal sealed class TransactionLease(TransactionContext context, ClientTransaction transaction, long begun)
{
    // No node loses its lease much sooner than this after it was last heard from.
    private static readonly TimeSpan s_young = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan s_askPause = TimeSpan.FromMilliseconds(100), s_askLimit = TimeSpan.FromMilliseconds(500);

    private ulong _number;
    private long _confirmedAt = begun + context.LeaseClock.Gained;

    /// <summary>The lease's number, or zero if the transaction has taken no lock.</summary>
    public ulong Number => Volatile.Read(ref _number);

    /// <summary>Whether this node knows that the transaction's locks are lost, so that it cannot commit.</summary>
    public bool HasEnded => Number is not 0 and ulong number && context.Timestamps.Leases.HasEnded(number);

    /// <summary>Call this before each lock. If it returns false, call <see cref="UseAsync"/>.</summary>
    public bool TryUse()
    {
        if (_number != 0)
            return !HasEnded;
        if (context.LockLease is not { } lease)
            return true;
        Volatile.Write(ref _number, lease.Current);
        return _number != 0;
    }

    /// <summary>Waits until the node has a lease.</summary>
    /// <exception cref="TransactionConflictException">The transaction has lost its earlier locks.</exception>
    public async ValueTask UseAsync(CancellationToken cancellationToken)
    {
        using Deadline deadline = transaction.StartDeadline(cancellationToken);
        while (!TryUse())
        {
            ThrowIfEnded();
            try
            {
                deadline.Token.ThrowIfCancellationRequested();
                await context.LockLease!.BeginAsync().WaitAsync(deadline.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException error)
            {
                deadline.ThrowUnlessOutOfTime(error);
                throw context.LockLease!.Unavailable(deadline, error);
            }
        }
    }

    public void ThrowIfEnded()
    {
        if (HasEnded)
        {
            throw new TransactionConflictException(
                $"Transaction {transaction.Id} has lost its locks, because its node did not answer for a while. Nothing was written.");
        }
    }

    /// <summary>Fails an answer that no leader checks, such as a commit without writes, if the locks were lost. No data depends on this.
    /// </summary>
    public async ValueTask ConfirmAsync()
    {
        if (_number != 0 && context.LeaseClock.GetElapsedTime(_confirmedAt) > s_young)
        {
            long asked = context.LeaseClock.GetTimestamp();
            await context.LockLease!.RefreshAsync().ConfigureAwait(false);
            _confirmedAt = asked;
        }

        ThrowIfEnded();
    }

    /// <summary>Tells whether a commit with an unknown outcome has failed because the lease has ended, if that is quick to find out.
    /// </summary>
    /// <remarks>After a pause the first attempt often meets a broken link, so the refusal of the next one proves nothing (R21).</remarks>
    public async Task<bool> HasKeptOutAsync(Func<CancellationToken, Task<bool>> resolve)
    {
        try
        {
            using Deadline soon = new(s_askLimit, TimeProvider.System, context.Stopping);
            await context.Timestamps.NextAsync(soon.Token).ConfigureAwait(false);
            return HasEnded && !await resolve(CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>Returns when a commit with an unknown outcome can no longer take effect, unless it already has (R104).</summary>
    /// <param name="resolve">Finds the outcome, and keeps out the commit if it has not arrived.</param>
    public async Task SettleAsync(Func<CancellationToken, Task> resolve)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        RoundTripCounter.Leave();
        while (!HasEnded && !context.Stopping.IsCancellationRequested)
        {
            try
            {
                await resolve(CancellationToken.None).ConfigureAwait(false);
                return;
            }
            catch (OutcomeUnknownException error) when (error.IsForgotten)
            {
                return;     // the shards refuse a request of that age (R18)
            }
            catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
            {
                await Task.Delay(s_askPause, context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}
