using ShardForge.Common;

namespace ShardForge.Metadata;

/// <summary>Holds the latest cluster state known to this node, and lets callers wait for a newer one.</summary>
/// <remarks>The version never decreases. The class is thread-safe, and waiters are completed outside the lock.</remarks>
/// <param name="nodeId">This node's id, for error messages.</param>
/// <param name="stop">Cancelled when the node stops.</param>
internal sealed class KnownClusterState(string nodeId, CancellationToken stop)
{
    private readonly Lock _gate = new();
    private ClusterState? _current;             // written under the lock, read without it
    private TaskCompletionSource _news = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The latest state, or null if the node is not a member yet.</summary>
    public ClusterState? Current => Volatile.Read(ref _current);

    /// <exception cref="ShardUnavailableException">The node is not a member yet.</exception>
    public ClusterState State =>
        Current ?? throw new ShardUnavailableException($"Node {nodeId} is not a member of a cluster yet. Nothing was done.");

    /// <summary>Adopts a state if it is newer than the known one.</summary>
    /// <returns>A signal that the caller must complete to wake the waiters, or null if the state is not newer.</returns>
    public TaskCompletionSource? TryReplace(ClusterState state)
    {
        lock (_gate)
        {
            if (_current is not null && _current.Version >= state.Version)
                return null;
            Volatile.Write(ref _current, state);
            return RenewNewsLocked();
        }
    }

    /// <summary>Makes all waiters check their conditions again, although the state has not changed.</summary>
    public void WakeWaiters()
    {
        TaskCompletionSource news;
        lock (_gate)
            news = RenewNewsLocked();
        news.SetResult();
    }

    /// <summary>Waits until the latest state satisfies a condition.</summary>
    public async ValueTask<ClusterState> WaitForAsync(Func<ClusterState, bool> condition, CancellationToken cancellationToken)
    {
        while (true)
        {
            Task news = News();
            if (Current is { } state && condition(state))
                return state;
            await news.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Waits up to <paramref name="waitMax"/> of real time for a state newer than <paramref name="version"/>. A timeout does not throw,
    /// because loops wait here several times a second.
    /// </summary>
    /// <exception cref="OperationCanceledException">The node was stopped.</exception>
    public async Task WaitForNewerStateAsync(ulong version, TimeSpan waitMax)
    {
        Task news = News();
        if (Current is { } state && state.Version > version)
            return;
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        await Task.WhenAny(news, Task.Delay(waitMax, end.Token)).ConfigureAwait(false);
        await end.CancelAsync().ConfigureAwait(false);
        stop.ThrowIfCancellationRequested();
    }

    /// <summary>The same for the pause between two rounds of a background job (<see cref="LoopTime"/>).</summary>
    public async Task NextRoundAsync(ulong version, TimeSpan period)
    {
        Task news = News();
        if (Current is { } state && state.Version > version)
            return;
        await LoopTime.NextRoundAsync(period, news, stop).ConfigureAwait(false);
        stop.ThrowIfCancellationRequested();
    }

    private Task News()
    {
        lock (_gate)
            return _news.Task;
    }

    private TaskCompletionSource RenewNewsLocked()
    {
        TaskCompletionSource news = _news;
        _news = new(TaskCreationOptions.RunContinuationsAsynchronously);
        return news;
    }
}
