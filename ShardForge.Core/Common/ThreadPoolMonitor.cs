using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>
/// Counters thread-pool starvation. When callers block or occupy the pool's threads, writes, heartbeats and responses still need a thread.
/// </summary>
/// <remarks>
/// The runtime adds only a few threads per second to a pool whose threads block (<c>Parallel.For</c> with <c>Wait()</c>, synchronous
/// controllers), and meanwhile writes time out although the node is healthy. A dedicated thread therefore checks whether queued work
/// completes, and raises the pool's minimum while none does (<see cref="PoolGrowth"/>). All nodes in a process share that thread. With an
/// empty queue, a check costs two reads every <see cref="s_pause"/> and, on Unix, opening and closing one file descriptor for
/// <see cref="SpareDescriptors"/>. While the nodes give the pool no work, there is only one check a second.
/// </remarks>
internal sealed class ThreadPoolMonitor : IDisposable
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(100), s_shortPause = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan s_idlePause = TimeSpan.FromSeconds(1);
    private static readonly Lock s_gate = new();
    private static readonly List<ThreadPoolMonitor> s_users = [];
    private static readonly AutoResetEvent s_wake = new(initialState: false);
    private static Thread? s_thread;
    private static volatile bool s_hasRead;     // a pool thread served a read since the last sample
    private static volatile bool s_hasWork;     // since the last sample
    private static bool s_isIdle;

    private readonly Action<int> _onStarved;
    private int _faultCount = LastResort.Count;

    private ThreadPoolMonitor(Action<int> onStarved) => _onStarved = onStarved;

    /// <summary>Called at each look after <see cref="LastResort"/> has caught an exception, until it has returned once.</summary>
    public Action? OnFault { get; set; }

    /// <summary>Watches the pool until the result is disposed.</summary>
    /// <param name="onStarved">Called with the pool's thread count once for each episode of starvation. Runs on the watch thread, so it
    /// must be short and must not throw.</param>
    public static ThreadPoolMonitor Start(Action<int> onStarved)
    {
        ThreadPoolMonitor watch = new(onStarved);
        lock (s_gate)
        {
            if (s_thread is null)
            {
                Thread thread = LastResort.NewThread("shardforge-pool", () => FullHeap.KeepRunning(Run));
                thread.UnsafeStart();
                s_thread = thread;
            }

            s_users.Add(watch);
        }

        return watch;
    }

    /// <summary>Records that a read was served on its caller's thread. Nearly always this only reads a flag.</summary>
    public static void NoteRead()
    {
        if (!s_hasRead && Thread.CurrentThread.IsThreadPoolThread)
            s_hasRead = true;
        NoteCall();
    }

    /// <summary>Records that a call is about to wait, so that it may need a pool thread. Nearly always this only reads a flag.</summary>
    public static void NoteCall()
    {
        if (!s_hasWork && !EventLoop.IsOwnThread)
            NoteWork();
    }

    /// <summary>Records that a node depends on the pool now.</summary>
    public static void NoteWork()
    {
        s_hasWork = true;
        if (s_isIdle && Interlocked.Exchange(ref s_isIdle, false))
            s_wake.Set();
    }

    /// <summary>Ends the pause before the next look.</summary>
    public static void Wake() => s_wake.Set();

    /// <summary>Stops this user's watch. May be called more than once.</summary>
    public void Dispose()
    {
        lock (s_gate)
        {
            s_users.Remove(this);
            if (s_users.Count == 0)
                s_wake.Set();
        }
    }

    private static void Run()
    {
        int usual = PoolMinimum.Base;
        PoolGrowth growth = new(usual);
        Probe probe = new();
        int minimum = usual;
        SpareDescriptors.Look();
        TimeSpan processorTime = default;
        long lookedAt = 0, endedCount = 0;
        while (!IsOver(minimum, usual))
        {
            try
            {
                Look();
            }
            catch (Exception error)
            {
                // This thread has to outlive any error, because it is the one that stops the nodes.
                if (error is not OutOfMemoryException)
                    LastResort.StopNodes(error);
                FullHeap.Pause();
            }
        }

        void Look()
        {
            bool isIdle = !s_hasWork && !probe.IsWaiting && minimum == usual;
            s_hasWork = false;
            Interlocked.Exchange(ref s_isIdle, isIdle);
            s_wake.WaitOne(probe.IsWaiting ? s_shortPause : isIdle && !s_hasWork ? s_idlePause : s_pause);
            Volatile.Write(ref s_isIdle, false);
            HeapWatch.Look();
            TellFault();
            SpareDescriptors.Look();
            if (SpareDescriptors.AreShort || HeapWatch.IsFilling)
                return;     // do not ask for threads now: if the pool cannot start one, the process aborts

            // A stuck pool is either blocked or CPU-bound. It counts as CPU-bound if this thread woke up late or the process used at least
            // half of the CPUs. A loop of awaited reads counts as blocked even so: the reads complete synchronously, although the caller
            // expects each await to release the thread.
            bool isStuck = probe.IsWaiting && ThreadPool.CompletedWorkItemCount == endedCount;
            TimeSpan passed = Stopwatch.GetElapsedTime(lookedAt);
            bool computes = isStuck && !s_hasRead && (passed >= s_shortPause * 2
                || Environment.CpuUsage.TotalTime - processorTime >= passed * Environment.ProcessorCount * 0.5);
            int threads = ThreadPool.ThreadCount;
            if (growth.Sample(isStuck, threads, computes))
                minimum = PoolMinimum.ChangeBase(minimum, growth.MinimumThreads);
            if (growth.IsWorthTelling)
                Tell(threads);
            if (probe.IsWaiting || ThreadPool.PendingWorkItemCount > 0)
            {
                processorTime = Environment.CpuUsage.TotalTime;
                endedCount = ThreadPool.CompletedWorkItemCount;
                lookedAt = Stopwatch.GetTimestamp();
                s_hasRead = false;
                probe.Queue();
            }
        }
    }

    /// <summary>If no user is left, restores the host's minimum and returns true. The next user starts a new watch thread.</summary>
    private static bool IsOver(int minimum, int usual)
    {
        lock (s_gate)
        {
            if (s_users.Count > 0)
                return false;
            s_thread = null;
            SpareDescriptors.Release();
            PoolMinimum.ChangeBase(minimum, usual);
            return true;
        }
    }

    private static void TellFault()
    {
        for (int count = LastResort.Count; count != 0 && FindUntold(count) is { } user; user._faultCount = count)
            user.OnFault?.Invoke();
    }

    private static ThreadPoolMonitor? FindUntold(int count)
    {
        lock (s_gate)
        {
            foreach (ThreadPoolMonitor user in s_users)
            {
                if (user._faultCount < count)
                    return user;
            }

            return null;
        }
    }

    private static void Tell(int threads)
    {
        ThreadPoolMonitor[] users;
        lock (s_gate)
            users = [.. s_users];
        foreach (ThreadPoolMonitor user in users)
            user._onStarved(threads);
    }

    /// <summary>A work item placed at the back of the pool's global queue, to detect whether the queue moves.</summary>
    private sealed class Probe : IThreadPoolWorkItem
    {
        private volatile bool _isWaiting;

        public bool IsWaiting => _isWaiting;

        /// <summary>Queues the probe, unless it is still waiting.</summary>
        public void Queue()
        {
            if (_isWaiting)
                return;
            _isWaiting = true;
            PoolWork.Queue(this);
        }

        void IThreadPoolWorkItem.Execute() => _isWaiting = false;
    }
}
