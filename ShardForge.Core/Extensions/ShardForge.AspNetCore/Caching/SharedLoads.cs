using System.Transactions;

namespace ShardForge.AspNetCore.Caching;

/// <summary>Lets concurrent callers share one load and its exception (stampede protection). Thread-safe.</summary>
/// <remarks>
/// A load goes on while any caller waits for it, and is cancelled when the last one has cancelled. So the load of a caller that can cancel
/// may outlive that caller's transaction. It runs outside it, on the thread pool, as in .NET's implementation.
/// </remarks>
internal sealed class SharedLoads<TKey, TResult>
    where TKey : notnull
{
    private readonly Dictionary<TKey, Load> _loads = [];
    private readonly Lock _gate = new();

    public async Task<TResult> RunAsync(TKey key, Func<CancellationToken, Task<TResult>> work, CancellationToken cancellationToken)
    {
        Load own = new(), load;
        lock (_gate)
        {
            load = _loads.TryAdd(key, own) ? own : _loads[key];
            load.Callers++;
        }

        if (load == own)
            _ = CompleteAsync(key, load, cancellationToken.CanBeCanceled ? () => DetachAsync(work, load) : () => work(default));
        try
        {
            return await load.Result.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            bool isLast;
            lock (_gate)
                isLast = --load.Callers == 0 && Remove(key, load);
            if (isLast)
                load.Abandoned.SetResult();
            throw;
        }
    }

    private static async Task<TResult> DetachAsync(Func<CancellationToken, Task<TResult>> work, Load load)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        using CancellationTokenSource shared = new();
        Task<TResult> running = Task.Run(() => work(shared.Token), CancellationToken.None);
        if (await Task.WhenAny(running, load.Abandoned.Task).ConfigureAwait(false) != running)
            await shared.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return await running.ConfigureAwait(false);
    }

    private async Task CompleteAsync(TKey key, Load load, Func<Task<TResult>> start)
    {
        Task<TResult> running = start();
        await ((Task)running).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // A caller that retries after an exception must find no load.
        lock (_gate)
            Remove(key, load);
        load.Result.SetFromTask(running);

        // All callers may have given up.
        _ = load.Result.Task.Exception;
    }

    private bool Remove(TKey key, Load load) => _loads.GetValueOrDefault(key) == load && _loads.Remove(key);

    private sealed class Load
    {
        public TaskCompletionSource<TResult> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Abandoned { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public int Callers { get; set; }
    }
}
