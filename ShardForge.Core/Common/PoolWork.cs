namespace ShardForge.Common;

/// <summary>Queues work at the back of the thread pool's global queue. Neither the call nor the work can end the process.</summary>
internal sealed class PoolWork : IThreadPoolWorkItem
{
    private Action<object?>? _work;
    private object? _state;

    private PoolWork()
    {
    }

    /// <summary>The callback for a state that is an <see cref="IThreadPoolWorkItem"/>.</summary>
    public static Action<object?> ExecuteItem { get; } = static item => ((IThreadPoolWorkItem)item!).Execute();

    public static void Queue(IThreadPoolWorkItem work) => Queue(ExecuteItem, work);

    public static void Queue(Action<object?> work, object? state) => FullHeap.Retry((work, state), static given =>
    {
        // The pool may run out of memory after it has taken the item, as it starts a thread. So an item can be queued twice.
        PoolWork item = new() { _work = given.work, _state = given.state };
        FullHeap.Retry(item, static item => ThreadPool.UnsafeQueueUserWorkItem(item, preferLocal: false));
    });

    public void Execute()
    {
        if (Interlocked.Exchange(ref _work, null) is { } work)
            LastResort.Run(_state, work);
    }
}
