namespace ShardForge.Backup.ObjectStores;

/// <summary>
/// Sends requests to an object store with a timeout, retries transient errors with backoff, and reports a clear final error.
/// </summary>
/// <param name="store">The store's name in messages: its address without a query or password.</param>
/// <param name="explain">Classifies an error of the vendor's client.</param>
/// <param name="triesMax">The number of attempts by this class. The client may also retry by itself.</param>
/// <param name="timeLimit">The timeout of one attempt.</param>
/// <param name="firstDelay">The delay before the second attempt, which doubles for each further one.</param>
internal sealed class StoreRequests(
    string store, Func<Exception, StoreError> explain, int triesMax, TimeSpan timeLimit, TimeSpan firstDelay)
{
    /// <summary>The number of consecutive connections that may break without delivering a byte while an object is read.</summary>
    public const int BrokenReadsMax = 5;

    public string Store => store;

    /// <param name="action">The verb for the error message, such as "write".</param>
    /// <param name="name">The object's name, for the message.</param>
    /// <param name="request">The request, which may be called several times.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="StoreException">The request failed permanently or too often.</exception>
    public async Task<T> SendAsync<T>(
        string action, string name, Func<CancellationToken, Task<T>> request, CancellationToken cancellationToken)
    {
        for (int tries = 1; ; tries++)
        {
            try
            {
                using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
                limit.CancelAfter(timeLimit);
                return await request(limit.Token).ConfigureAwait(false);
            }
            catch (Exception error)
            {
                cancellationToken.ThrowIfCancellationRequested();
                StoreError meaning = explain(error);
                if (meaning.Kind != StoreErrorKind.Transient || tries >= triesMax)
                    throw Failed(action, name, meaning, error, tries);
            }

            // Jitter between half and all of the delay, so that throttled callers do not retry together.
            double part = (uint)HashCode.Combine(name, tries) / (double)uint.MaxValue;
            TimeSpan delay = firstDelay * (1 << (tries - 1)) * (0.5 + (part / 2));
            await Task.Delay(delay, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Reads from a response body. <paramref name="broken"/> is the number of connections that have already broken at this offset.
    /// </summary>
    /// <returns>The number of bytes read, or null if the connection failed and the rest must be requested again.</returns>
    /// <exception cref="StoreException">The read failed permanently or too often.</exception>
    public async ValueTask<int?> ReadAsync(string name, Stream answer, Memory<byte> buffer, int broken, CancellationToken cancellationToken)
    {
        try
        {
            using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            limit.CancelAfter(timeLimit);
            return await answer.ReadAsync(buffer, limit.Token).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            cancellationToken.ThrowIfCancellationRequested();
            StoreError meaning = explain(error);
            if (meaning.Kind == StoreErrorKind.Transient && broken < BrokenReadsMax)
                return null;
            throw Failed("read", name, meaning, error, broken + 1);
        }
    }

    private StoreException Failed(string action, string name, StoreError meaning, Exception error, int tries)
    {
        string often = tries == 1 ? "" : $" It was tried {tries} times.";
        return new StoreException(meaning.Kind, $"The store {store} did not {action} {name}: {meaning.Cause}.{often}", error);
    }
}
