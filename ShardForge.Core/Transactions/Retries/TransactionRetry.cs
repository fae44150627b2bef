using ShardForge.Common;
using ShardForge.Routing;

namespace ShardForge.Transactions.Retries;

/// <summary>
/// Runs one call's work in a transaction and commits it, and retries it in a new transaction after a transient error. Used once.
/// </summary>
/// <remarks>
/// All attempts keep the age of the first, so the call eventually becomes the oldest and others give way to it (R20). A retry queues for
/// the keys that were in conflict (<see cref="RetryAdmission"/>). Because others then wait behind it, the retry first prefetches in
/// parallel the keys that the previous attempt read one at a time.
/// </remarks>
internal sealed class TransactionRetry(StoreClient client, TransactionContext context, TransactionOptions options)
{
    // The most keys to queue for. Queueing for more would delay other calls longer than a conflict does.
    internal const int ContendedKeysMax = 256;

    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(32));

    // How long a retry waits for the failed attempt's locks to be removed, which would otherwise block it.
    private static readonly TimeSpan s_rollbackWaitMax = TimeSpan.FromMilliseconds(200);

    private readonly long _begun = context.TimeProvider.GetTimestamp();
    private readonly List<byte[]> _contended = [];
    private IReadOnlyList<byte[]> _keysRead = [];
    private Timestamp? _age;
    private RetryAdmission? _admission;
    private TimeSpan? _waitLeft;
    private long _failedAt;

    /// <summary>Whether the first attempt begins with <see cref="StoreClient.BeginAtLastKnown"/>.</summary>
    public bool StartsAtLastKnown { get; init; }

    /// <summary>What each attempt reads at its start timestamp, if that is known.</summary>
    public ReadIntent? Intent { get; init; }

    private TransactionOptions OptionsOfAttempt => _waitLeft is null ? options : options with { WaitLeft = _waitLeft };

    /// <summary>Runs the work until it commits or fails permanently.</summary>
    public async Task<T> RunAsync<T>(Func<ClientTransaction, CancellationToken, Task<T>> work, CancellationToken cancellationToken)
    {
        options.Validate();
        context.ThrowIfDisposed();
        context.ThrowIfRejected();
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

                    transaction = StartsAtLastKnown && attempt == 1 ? client.BeginAtLastKnown(options, _begun)
                        : await client.BeginAsync(OptionsOfAttempt, _begun, _age, cancellationToken, Intent).ConfigureAwait(false);
                    _age ??= transaction.Start;
                    try
                    {
                        if (_admission is not null && _keysRead.Count > 1)
                            await transaction.ReadAheadAsync(_keysRead, cancellationToken).ConfigureAwait(false);
                        T result = await work(transaction, cancellationToken).ConfigureAwait(false);
                        if (attempt > 1 || !WritesContendedKey(transaction))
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

    // A SQL statement (IsPatient) reports a lack of memory at once, since the transactions that hold it may stay open for minutes.
    private bool IsFinal(ShardForgeException error) =>
        (options.FailsOnFullDisk && error is OverloadedException { Reason: OverloadReason.DiskFull })
        || (options.IsPatient && error is OverloadedException { Reason: OverloadReason.Memory })
        || WaitLeftAfter(error) < context.Router.Majority?.OperationTimeout;

    // Attempts in a row that find a shard unavailable share one deadline, which runs from the start of the first one's wait (R118).
    // No attempt begins with less than an operation timeout, which its requests may need also after the shard is back.
    private TimeSpan? WaitLeftAfter(ShardForgeException error) =>
        error is not ShardUnavailableException || context.Router.Majority is not { } majority ? null
        : majority.CutOff.IsCancellationRequested ? TimeSpan.Zero
        : _waitLeft is { } left ? left - context.TimeProvider.GetElapsedTime(_failedAt)
        : majority.Patience - error.Waited.GetValueOrDefault();

    private async ValueTask PauseAsync(ShardForgeException error, ClientTransaction? failed, int attempt,
        CancellationToken cancellationToken)
    {
        context.Instruments.Retried();
        _waitLeft = WaitLeftAfter(error);
        _failedAt = context.TimeProvider.GetTimestamp();

        // Exponential backoff with jitter, so that conflicting transactions drift apart instead of colliding again.
        TimeSpan pause = s_backoff.After(attempt) * context.NextRandom();
        TimeSpan left = options.Timeout - context.TimeProvider.GetElapsedTime(_begun);
        if (left <= pause)
        {
            throw new TransactionTimeoutException(
                $"The transaction's time of {options.Timeout.TotalSeconds:0.###} s (TransactionOptions.Timeout) was over after "
                + $"{attempt} attempt(s). Nothing was written.",
                error);
        }

        Task rollback = failed?.Cleanup ?? Task.CompletedTask;
        bool isFirstConflict = _contended.Count == 0;
        _keysRead = failed?.KeysRead ?? [];

        // A SQL statement (IsPatient) needs no retry queue: its next attempt locks the rows, and so waits in their lock queues.
        if (error is TransactionConflictException or DeadlockException && failed is not null && !options.IsPatient)
            NoteContended(failed, hasMetConflict: true);

        // The first conflict needs no backoff, because the retry waits in a queue anyway.
        if (options.IsPatient ? attempt > 1 || error is not TransactionConflictException : _contended.Count == 0 || !isFirstConflict)
            await context.PauseAsync(pause, cancellationToken).ConfigureAwait(false);
        await WaitShortlyAsync(rollback, left - pause, cancellationToken).ConfigureAwait(false);
    }

    // Whether the transaction writes a hot key. Committing now would probably conflict and force some call to retry, so this call restarts
    // through the queue instead. Nothing has been sent yet.
    private bool WritesContendedKey(ClientTransaction transaction)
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
            // Locks that are left are resolved by the requests that meet them.
        }
    }
}
