using ShardForge.Common;

namespace ShardForge.Transactions;

/// <summary>
/// One call that runs its work in a transaction and commits it; after a transient error it does so again, in a new transaction. Used once.
/// </summary>
/// <remarks>
/// What an attempt has learnt helps the next one. All attempts have the age of the first, so that the call is the oldest at some time and
/// others give way to it (R20). The next attempt queues for the keys that were in conflict (<see cref="RetryAdmission"/>); since others
/// wait behind it, it first reads, side by side, the keys that the work has read one after the other before.
/// </remarks>
internal sealed class TransactionRetry(StoreClient client, TransactionContext context, TransactionOptions options)
{
    // With more keys it does not queue: they would keep others waiting for longer than the conflict does.
    internal const int ContendedKeysMax = 256;

    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(32));

    // How long a new attempt waits for the locks of the failed one to go. They would be in its way.
    private static readonly TimeSpan s_rollbackWaitMax = TimeSpan.FromMilliseconds(200);

    private readonly long _begun = context.TimeProvider.GetTimestamp();
    private readonly List<byte[]> _contended = [];
    private IReadOnlyList<byte[]> _keysRead = [];
    private Timestamp? _age;
    private RetryAdmission? _admission;

    /// <summary>Runs the work until it is committed, or fails for good.</summary>
    public async Task<T> RunAsync<T>(Func<ClientTransaction, CancellationToken, Task<T>> work, CancellationToken cancellationToken)
    {
        options.Validate();
        context.ThrowIfDisposed();
        cancellationToken.ThrowIfCancellationRequested();
        try
        {
            for (int attempt = 1; ; attempt++)
            {
                ClientTransaction? transaction = null;
                try
                {
                    if (_contended.Count > 0)
                    {
                        _admission ??= new RetryAdmission(context);
                        await _admission.TakeAsync(_contended, context.TimeLeft(options, _begun) / 2, cancellationToken)
                            .ConfigureAwait(false);
                    }

                    transaction = await client.BeginAsync(options, _begun, _age, cancellationToken).ConfigureAwait(false);
                    _age ??= transaction.Start;
                    try
                    {
                        if (_admission is not null && _keysRead.Count > 1)
                            await transaction.ReadAheadAsync(_keysRead, cancellationToken).ConfigureAwait(false);
                        T result = await work(transaction, cancellationToken).ConfigureAwait(false);
                        if (attempt > 1 || !GivesWay(transaction))
                        {
                            await transaction.CommitAsync(cancellationToken).ConfigureAwait(false);
                            return result;
                        }
                    }
                    finally
                    {
                        transaction.Rollback();
                    }

                    _keysRead = transaction.KeysRead;
                    NoteContended(transaction, hasMetConflict: false);
                }
                catch (ShardForgeException error) when (error.IsTransient && attempt < options.MaxAttempts && !IsFinal(error))
                {
                    await PauseAsync(error, transaction, attempt, cancellationToken).ConfigureAwait(false);
                }
            }
        }
        finally
        {
            _admission?.End();
        }
    }

    private bool IsFinal(ShardForgeException error) =>
        options.FailsOnFullDisk && error is OverloadedException { Reason: OverloadReason.DiskFull };

    private async ValueTask PauseAsync(ShardForgeException error, ClientTransaction? failed, int attempt,
        CancellationToken cancellationToken)
    {
        context.Instruments.Retried();

        // A random part of a pause that doubles: those that met in a conflict drift apart instead of meeting again.
        TimeSpan pause = s_backoff.After(attempt) * context.NextRandom();
        TimeSpan left = options.Timeout - context.TimeProvider.GetElapsedTime(_begun);
        if (left <= pause)
        {
            throw new TransactionTimeoutException(
                $"The transaction's time of {options.Timeout.TotalSeconds:0.###} s (TransactionOptions.Timeout) was over after "
                + $"{attempt} attempt(s). Nothing was written.",
                error);
        }

        Task rollback = failed?.Afterwards ?? Task.CompletedTask;
        bool isFirstConflict = _contended.Count == 0;
        _keysRead = failed?.KeysRead ?? [];

        // A SQL statement locks its rows in the next attempt, and so queues there.
        if (error is TransactionConflictException or DeadlockException && failed is not null && !options.IsPatient)
            NoteContended(failed, hasMetConflict: true);

        // After the first conflict, the wait in the queue is the pause.
        if (options.IsPatient ? attempt > 1 || error is not TransactionConflictException : _contended.Count == 0 || !isFirstConflict)
            await context.PauseAsync(pause, cancellationToken).ConfigureAwait(false);
        await WaitShortlyAsync(rollback, left - pause, cancellationToken).ConfigureAwait(false);
    }

    // Others have met conflicts a moment ago on a key that it writes: it would meet them at its commit, and make one of them run once more.
    // So it runs again behind them. Nothing was sent yet.
    private bool GivesWay(ClientTransaction transaction)
    {
        foreach (byte[] key in options is { MaxAttempts: > 1, IsPatient: false } && transaction.IsOpen ? transaction.Writes.Keys : [])
        {
            if (context.Contended.Contains(ContendedKeys.HashOf(key)))
                return true;
        }

        return false;
    }

    private void NoteContended(ClientTransaction transaction, bool hasMetConflict)
    {
        HashSet<byte[]> known = new(_contended, ByteOrder.Instance);
        foreach (byte[] key in transaction.Touched)
        {
            if (hasMetConflict)
                context.Contended.NoteConflict(ContendedKeys.HashOf(key));
            if (_contended.Count < ContendedKeysMax && known.Add(key))
                _contended.Add(key);
        }
    }

    private static async ValueTask WaitShortlyAsync(Task work, TimeSpan limit, CancellationToken cancellationToken)
    {
        if (work.IsCompleted)
            return;
        try
        {
            await work.WaitAsync(limit < s_rollbackWaitMax ? limit : s_rollbackWaitMax, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            // Locks that are left are found and ended by whoever meets them.
        }
    }
}
