namespace ShardForge.Consensus;

/// <summary>The background tasks of one replica, for which it waits when it closes. The class is thread-safe.</summary>
/// <remarks>
/// The tasks end when the replica stops. Their errors are dropped, because whoever started the work does so again, but a broken invariant
/// stops the replica.
/// </remarks>
internal sealed class GroupJobs(RaftGroup group)
{
    private readonly Lock _gate = new();
    private readonly List<Task> _running = [];

    public void Add(Task job)
    {
        Task watched = WatchAsync(job);
        lock (_gate)
        {
            _running.RemoveAll(static each => each.IsCompleted);
            _running.Add(watched);
        }
    }

    /// <summary>Waits until no task runs, including those that the tasks have started meanwhile.</summary>
    public async Task WaitAsync()
    {
        while (FindRunning() is { } job)
            await job.ConfigureAwait(false);
    }

    private Task? FindRunning()
    {
        lock (_gate)
            return _running.Find(static each => !each.IsCompleted);
    }

    private async Task WatchAsync(Task job)
    {
        await job.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (job.Exception?.InnerException is InvariantViolatedException broken)
            group.Stop(broken);
    }
}
