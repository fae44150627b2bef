namespace ShardForge.Transactions;

/// <summary>
/// Tracks tasks that continue after their caller has its result, such as removing a transaction's locks, so that the node can await them
/// when it stops. Whoever starts the tasks must bound their number.
/// </summary>
/// <remarks>
/// Thread-safe. Each task handles its own errors; a lock that it leaves is resolved by the next request that meets it (R17).
/// </remarks>
internal sealed class BackgroundWork
{
    private readonly Lock _gate = new();
    private readonly HashSet<Task> _running = [];

    public int Count
    {
        get
        {
            lock (_gate)
                return _running.Count;
        }
    }

    /// <summary>Tracks a running task until it ends.</summary>
    public void Track(Task work)
    {
        if (work.IsCompleted)
            return;
        lock (_gate)
            _running.Add(work);
        _ = work.ContinueWith(static (ended, state) => ((BackgroundWork)state!).Remove(ended), this, CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
    }

    /// <summary>Waits for the tasks that are running now, or until the token is cancelled.</summary>
    public async Task DrainAsync(CancellationToken cancellationToken)
    {
        Task[] running;
        lock (_gate)
            running = [.. _running];
        try
        {
            await Task.WhenAll(running).WaitAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            // Locks that are left are resolved by the requests that meet them.
        }
    }

    private void Remove(Task ended)
    {
        lock (_gate)
            _running.Remove(ended);
    }
}
