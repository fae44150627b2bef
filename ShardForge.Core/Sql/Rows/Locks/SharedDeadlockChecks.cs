using System.Diagnostics;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Lets the waiters of one node share their collections of the wait-for graph (R105). Thread-safe.</summary>
/// <remarks>
/// A few waiters each collect the graph when they need it. With more, a caller joins the next collection, and the pause between two of
/// them grows with the number of waiters, up to a second. A caller never gets a graph whose collection began before its call.
/// </remarks>
internal sealed class SharedDeadlockChecks(Func<CancellationToken, Task<WaitForGraph?>> collect, CancellationToken stopping)
{
    private const int FewWaiters = 8, UrgentSpeedup = 5;

    private static readonly TimeSpan s_pausePerWaiter = TimeSpan.FromMilliseconds(10), s_pauseMax = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private TaskCompletionSource<WaitForGraph?>? _next;
    private bool _isRunning, _isUrgent;
    private int _waitersHere, _waitersInCluster;
    private long _begunAt, _count;

    /// <summary>The number of graphs that this node has collected for deadlock checks.</summary>
    public long Count => Volatile.Read(ref _count);

    private TimeSpan Pause => TimeSpan.FromTicks(Math.Clamp(
        s_pausePerWaiter.Ticks * (Math.Max(Volatile.Read(ref _waitersHere), Volatile.Read(ref _waitersInCluster)) - FewWaiters),
        0, s_pauseMax.Ticks));

    /// <summary>Counts a wait of this node that begins or ends.</summary>
    public void CountWait(int change) => Interlocked.Add(ref _waitersHere, change);

    /// <param name="isUrgent">Whether a deadlock is likely, so that the pause is shortened.</param>
    /// <param name="cancellationToken">Ends a collection that is not shared.</param>
    /// <returns>Null if the cluster did not answer.</returns>
    public Task<WaitForGraph?> CollectAsync(bool isUrgent, CancellationToken cancellationToken)
    {
        if (Pause == TimeSpan.Zero)
            return CollectNowAsync(cancellationToken);
        lock (_gate)
        {
            _isUrgent |= isUrgent;
            _next ??= new(TaskCreationOptions.RunContinuationsAsynchronously);
            if (!_isRunning)
                (_isRunning, _) = (true, RunAsync());
            return _next.Task;
        }
    }

    // The loop ends by itself once nobody waits for a graph.
    private async Task RunAsync()
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        while (true)
        {
            TaskCompletionSource<WaitForGraph?>? due = null;
            lock (_gate)
            {
                _isRunning = _next is not null;
                if (!_isRunning)
                    return;
                if (Stopwatch.GetElapsedTime(Volatile.Read(ref _begunAt)) >= (_isUrgent ? Pause / UrgentSpeedup : Pause))
                    (due, _next, _isUrgent) = (_next, null, false);
            }

            Task<WaitForGraph?>? collecting = due is null ? null : CollectNowAsync(stopping);
            await (collecting ?? Task.Delay(Pause / UrgentSpeedup / 2, CancellationToken.None))
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            due?.SetFromTask(collecting!);
        }
    }

    private async Task<WaitForGraph?> CollectNowAsync(CancellationToken cancellationToken)
    {
        Volatile.Write(ref _begunAt, Stopwatch.GetTimestamp());
        Interlocked.Increment(ref _count);
        WaitForGraph? graph = await collect(cancellationToken).ConfigureAwait(false);
        if (graph is not null)
            Volatile.Write(ref _waitersInCluster, graph.WaiterCount);
        return graph;
    }
}
