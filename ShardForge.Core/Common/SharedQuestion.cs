namespace ShardForge.Common;

/// <summary>A question that many callers have, each of whom needs an answer from after its call: it is shared until it leaves.</summary>
/// <remarks>A lone one leaves at once. Where others ask too, more of them are in the pool's queue: behind them, one question serves all.
/// Nobody waits for the answer to an earlier one. Safe for concurrent use.</remarks>
internal sealed class SharedQuestion<T>
{
    private readonly Lock _gate = new();
    private Task<T>? _unsent;
    private int _openCount;

    /// <summary><paramref name="ask"/>: as good as that of any other caller.</summary>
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
        await PoolTurn.Wait();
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
