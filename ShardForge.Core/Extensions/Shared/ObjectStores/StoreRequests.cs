namespace ShardForge.Backup.ObjectStores;

/// <summary>
/// Sends requests to an object store with a timeout, retries transient errors with backoff, and reports a clear final error.
/// </summary>
/// <param name="store">How the store is called in messages: its address without a query or a password.</param>
/// <param name="explain">What an error of the vendor's client means.</param>
/// <param name="triesMax">How often a request is sent, by this class; the client may repeat requests by itself as well.</param>
/// <param name="timeLimit">For one try.</param>
/// <param name="firstDelay">Before the second try. Doubled before each further one.</param>
internal sealed class StoreRequests(
    string store, Func<Exception, StoreError> explain, int triesMax, TimeSpan timeLimit, TimeSpan firstDelay)
{
    /// <summary>Connections that may break one after the other while an object is read, without having brought a byte.</summary>
    public const int BrokenReadsMax = 5;

    public string Store => store;

    /// <param name="action">What is done, for the message: "write".</param>
    /// <param name="name">The object's name, for the message.</param>
    /// <param name="request">May be called several times.</param>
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

    /// <summary>Reads a piece of an answer.</summary>
    /// <param name="name">The object's name, for the message.</param>
    /// <param name="answer">Where it is read from.</param>
    /// <param name="buffer">For the piece.</param>
    /// <param name="broken">How many connections have broken at this place.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <returns>The number of bytes read, or null if the connection failed and the rest must be requested again.</returns>
    /// <exception cref="StoreException">It failed, and would fail again.</exception>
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
