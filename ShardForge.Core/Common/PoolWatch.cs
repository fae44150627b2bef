using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>
/// Keeps the process' thread pool moving while callers block its threads, or keep them busy with reads or with work of their own: writes,
/// heartbeats and the answers that callers wait for need a thread as well.
/// </summary>
/// <remarks>
/// The runtime adds a few threads a second to a pool whose threads block (<c>Parallel.For</c> with <c>Wait()</c>, synchronous controllers).
/// Until there are enough, writes run into their deadlines although the node is healthy. So a thread of its own looks whether queued work
/// ends, and raises the pool's minimum while none does (<see cref="PoolGrowth"/>). There is one pool a process, and so one watch, shared by
/// all nodes in the process. While nothing waits in the pool's queue, a look costs two reads every <see cref="s_pause"/>, and on Unix a
/// descriptor that is taken and given back: the watch looks after those that new threads need as well (<see cref="SpareDescriptors"/>).
/// </remarks>
internal sealed class PoolWatch : IDisposable
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(100), s_shortPause = TimeSpan.FromMilliseconds(20);
    private static readonly Lock s_gate = new();
    private static readonly List<PoolWatch> s_users = [];
    private static readonly AutoResetEvent s_wake = new(initialState: false);
    private static Thread? s_thread;
    private static volatile bool s_hasRead;     // a thread of the pool, since the last look

    private readonly Action<int> _onStarved;

    private PoolWatch(Action<int> onStarved) => _onStarved = onStarved;

    /// <summary>Watches the pool until what is returned is disposed of.</summary>
    /// <param name="onStarved">Told once each time when callers block the pool: how many threads it has. Called on the watch's thread:
    /// short, and does not throw.</param>
    public static PoolWatch Start(Action<int> onStarved)
    {
        PoolWatch watch = new(onStarved);
        lock (s_gate)
        {
            s_users.Add(watch);
            if (s_thread is null)
            {
                s_thread = new Thread(Run) { Name = "shardforge-pool", IsBackground = true };
                s_thread.UnsafeStart();
            }
        }

        return watch;
    }

    /// <summary>A read is answered on its caller's thread. Nearly always this is one look at a flag.</summary>
    public static void NoteRead()
    {
        if (!s_hasRead && Thread.CurrentThread.IsThreadPoolThread)
            s_hasRead = true;
    }

    /// <summary>May be called twice.</summary>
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
        ThreadPool.GetMinThreads(out int usual, out _);
        PoolGrowth growth = new(usual);
        Probe probe = new();
        int minimum = usual;
        SpareDescriptors.Hold();
        TimeSpan processorTime = default;
        long lookedAt = 0, endedCount = 0;
        while (!IsOver(minimum, usual))
        {
            s_wake.WaitOne(probe.IsWaiting ? s_shortPause : s_pause);
            SpareDescriptors.Look();
            if (SpareDescriptors.AreShort)
                continue;       // a pool that wants a thread and gets none ends the process, so this is no moment to ask for more

            // Where this thread comes late, or the process computes, threads wait for processors. But a thread that reads and reads awaits
            // each read, and its program takes that for giving the thread up.
            bool isStuck = probe.IsWaiting && ThreadPool.CompletedWorkItemCount == endedCount;
            TimeSpan passed = Stopwatch.GetElapsedTime(lookedAt);
            bool computes = isStuck && !s_hasRead && (passed >= s_shortPause * 2
                || Environment.CpuUsage.TotalTime - processorTime >= passed * Environment.ProcessorCount * 0.5);
            int threads = ThreadPool.ThreadCount;
            if (growth.Look(isStuck, threads, computes))
                minimum = ChangeMinimum(minimum, growth.MinimumThreads);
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

    /// <summary>True once nobody is left: the minimum is the host's again, and the next user starts a thread of its own.</summary>
    private static bool IsOver(int minimum, int usual)
    {
        lock (s_gate)
        {
            if (s_users.Count > 0)
                return false;
            s_thread = null;
            SpareDescriptors.Release();
            ChangeMinimum(minimum, usual);
            return true;
        }
    }

    /// <summary>Changes the workers' minimum from what this class set last. One that the host has set meanwhile stays.</summary>
    /// <returns>What this class set last.</returns>
    private static int ChangeMinimum(int from, int to)
    {
        ThreadPool.GetMinThreads(out int now, out int completionPorts);
        ThreadPool.GetMaxThreads(out int most, out _);
        return now == from && ThreadPool.SetMinThreads(Math.Min(to, most), completionPorts) ? Math.Min(to, most) : from;
    }

    private static void Tell(int threads)
    {
        PoolWatch[] users;
        lock (s_gate)
            users = [.. s_users];
        foreach (PoolWatch user in users)
            user._onStarved(threads);
    }

    /// <summary>One work item at the end of the pool's common queue, and whether it is still there.</summary>
    private sealed class Probe : IThreadPoolWorkItem
    {
        private volatile bool _isWaiting;

        public bool IsWaiting => _isWaiting;

        /// <summary>Does nothing while the last one waits.</summary>
        public void Queue()
        {
            if (_isWaiting)
                return;
            _isWaiting = true;
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }

        void IThreadPoolWorkItem.Execute() => _isWaiting = false;
    }
}
