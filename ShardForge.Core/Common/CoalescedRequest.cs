namespace ShardForge.Common;

/// <summary>
/// Coalesces identical requests for callers that each need a response obtained after their own call. A request is shared only until it is
/// sent.
/// </summary>
/// <remarks>
/// With no request in flight, a request is sent at once. Otherwise it first yields to the back of the thread pool's queue, so that the
/// callers queued there can join it. No caller waits for an earlier request. Thread-safe.
/// </remarks>
internal sealed class CoalescedRequest<T>
{
    private readonly Lock _gate = new();
    private Task<T>? _unsent;
    private int _openCount;

    /// <summary>Sends or joins a request. <paramref name="ask"/> must be interchangeable with that of any other caller.</summary>
    public Task<T> AskAsync(Func<Task<T>> ask)
    {
        lock (_gate)
        {
            if (_unsent is not null || ++_openCount > 1)
                return _unsent ??= SendLaterAsync(ask);
        }

        return SendAsync(ask);
    }

    private async Task<T> SendLaterAsync(Func<Task<T>> ask)
    {
        await ThreadPoolYield.Briefly();
        lock (_gate)
            _unsent = null;
        return await SendAsync(ask).ConfigureAwait(false);
    }

    private async Task<T> SendAsync(Func<Task<T>> ask)
    {
        try
        {
            return await ask().ConfigureAwait(false);
        }
        finally
        {
            lock (_gate)
                _openCount--;
        }
    }
}
