namespace ShardForge.Common;

/// <summary>Catches what reaches the top of a stack, where an exception would end the application's process.</summary>
/// <remarks>
/// Work that can be retried or given up handles its own errors. An exception that gets here has left unknown state behind, such as a flag
/// that stays set or a waiter that nobody will wake, so the node stops itself and fails its liveness check. The event loop, the thread
/// pool and the reader threads do not know whose work they run, so that goes for all nodes that are open in the process.
/// <para>Nothing here needs memory after the exception. The <see cref="ThreadPoolMonitor"/> stops the nodes, and retries until it has
/// succeeded. Thread-safe.</para>
/// </remarks>
internal static class LastResort
{
    private const int EndBytes = 16 * 1024, EndWaitMillisecondsMax = 30_000;

    private static volatile Exception? s_last;
    private static int s_count;

    /// <summary>The number of exceptions that have got here. A node has to stop if this has changed since it was opened.</summary>
    public static int Count => Volatile.Read(ref s_count);

    public static Exception? Last => s_last;

    /// <summary>Stops the nodes of this process. It does not block, and may be called under any lock.</summary>
    public static void StopNodes(Exception error)
    {
        s_last = error;
        Interlocked.Increment(ref s_count);
        ThreadPoolMonitor.Wake();
    }

    public static void Run(Action work)
    {
        try
        {
            HeapWatch.Look();
            work();
        }
        catch (Exception error)
        {
            StopNodes(error);
        }
    }

    public static void Run<T>(T state, Action<T> work)
    {
        try
        {
            HeapWatch.Look();
            work(state);
        }
        catch (Exception error)
        {
            StopNodes(error);
        }
    }

    public static Action Guard(Action work) => () => Run(work);

    /// <summary>Creates a background thread, which the caller starts.</summary>
    public static Thread NewThread(string name, Action run)
    {
        return new(RunToEnd) { Name = name, IsBackground = true };

        void RunToEnd()
        {
            Run(run);
            WaitForRoomToEnd();
        }
    }

    /// <summary>Creates a timer that fires once, unless it is changed.</summary>
    /// <param name="time">The clock.</param>
    /// <param name="work">The callback.</param>
    /// <param name="dueTime">The delay, which may be infinite.</param>
    /// <param name="isRepeatable">Whether the callback may be run again if it finds no memory.</param>
    public static ITimer NewTimer(TimeProvider time, Action work, TimeSpan dueTime, bool isRepeatable = false)
    {
        return time.CreateTimer(_ => Fire(work, isRepeatable), state: null, dueTime, Timeout.InfiniteTimeSpan);

        static void Fire(Action work, bool isRepeatable)
        {
            HeapWatch.Look();
            if (isRepeatable)
                FullHeap.Retry(work);
            else
                Run(work);
        }
    }

    /// <summary>Watches a task that nobody awaits and that handles its own errors, in case one of its handlers fails.</summary>
    public static void Watch(Task task)
    {
        if (task.IsCompletedSuccessfully)
            return;
        FullHeap.Retry(task, static task => task.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(Guard(task.GetAwaiter().GetResult)));
    }

    // The runtime allocates when a thread ends, where nothing can catch a full heap. So the thread first waits for free memory. The wait is
    // bounded, because whoever joins the thread may be the one that holds the memory.
    private static void WaitForRoomToEnd()
    {
        for (long limit = Environment.TickCount64 + EndWaitMillisecondsMax; Environment.TickCount64 < limit; FullHeap.Pause())
        {
            try
            {
                GC.KeepAlive(new byte[EndBytes]);
                return;
            }
            catch (OutOfMemoryException)
            {
                // The heap is still full.
            }
        }
    }
}
