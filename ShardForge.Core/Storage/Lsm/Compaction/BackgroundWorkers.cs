using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>The threads that run memtable flushes and compactions for all engines of a node.</summary>
/// <remarks>
/// Urgent jobs (flushes) go first. With several threads, one is reserved for them, so that a long compaction cannot stall writers. If that
/// thread is busy, or there is only one, a compaction yields to urgent jobs through <see cref="RunUrgent"/>. Threads start on demand. The
/// callers bound the queues: an engine queues at most one flush, one compaction with its subcompactions, and one file deletion job. Jobs
/// must not throw, because nothing above them catches.
/// </remarks>
/// <param name="threadsMax">The number of threads.</param>
/// <param name="cpus">Counts the threads that run a job, or is null outside a node.</param>
/// <param name="idleCompactionsMax">The number of compactions while no short requests arrive, if that is more than usual.</param>
internal sealed class BackgroundWorkers(int threadsMax, LongWork? cpus = null, int idleCompactionsMax = 0) : IDisposable
{
    private readonly object _gate = new();
    private readonly Queue<Action> _urgent = new(), _other = new();
    private readonly List<Thread> _threads = [];
    private int _idle, _runningOther, _urgentWaiting;
    private bool _disposed;

    /// <summary>The maximum number of compactions or subcompactions that run concurrently.</summary>
    public int CompactionsMax => Math.Max(Math.Max(1, threadsMax - 1), cpus is { IsShared: false } ? idleCompactionsMax : 0);

    /// <summary>Runs waiting urgent jobs on the calling thread. A long job calls this at points where it holds no latch.</summary>
    public void RunUrgent()
    {
        while (Volatile.Read(ref _urgentWaiting) > 0)
        {
            Action? job;
            lock (_gate)
            {
                if (_disposed || !TryTakeUrgentLocked(out job))
                    return;
            }

            LastResort.Run(job);
        }
    }

    /// <summary>Queues a job. Returns false if the workers are disposed.</summary>
    public bool Enqueue(Action job, bool urgent)
    {
        lock (_gate)
        {
            if (_disposed)
                return false;
            if (_idle > 0)
            {
                // Decrement here rather than in the woken thread, so that two jobs in a row wake two threads.
                _idle--;
                Monitor.Pulse(_gate);
            }
            else if (_threads.Count < Math.Max(threadsMax, idleCompactionsMax + 1))
                StartThreadLocked();
            (urgent ? _urgent : _other).Enqueue(job);
            _urgentWaiting = _urgent.Count;
            return true;
        }
    }

    /// <summary>Waits for the running jobs and discards the queued ones.</summary>
    public void Dispose()
    {
        Thread[] threads;
        lock (_gate)
        {
            _disposed = true;
            _urgent.Clear();
            _other.Clear();
            Monitor.PulseAll(_gate);
            threads = _threads.ToArray();
        }

        foreach (Thread thread in threads)
        {
            if (thread != Thread.CurrentThread)
                thread.Join();
        }
    }

    private void StartThreadLocked()
    {
        Thread thread = LastResort.NewThread($"shardforge-storage-{_threads.Count + 1}", Run);
        try
        {
            thread.UnsafeStart();
            _threads.Add(thread);
        }
        catch (OutOfMemoryException) when (_threads.Count > 0)
        {
            // The OS refused another thread, so an existing thread will run the job. If there is none, the exception reaches the caller and
            // the job is not queued.
        }
    }

    private void Run()
    {
        while (true)
        {
            Action? job;
            bool other = false;
            lock (_gate)
            {
                while (!TryTakeLocked(out job, out other))
                {
                    if (_disposed)
                        return;
                    _idle++;
                    Monitor.Wait(_gate);
                }
            }

            cpus?.CountThreads(1);
            job();
            cpus?.CountThreads(-1);
            if (!other)
                continue;
            lock (_gate)
            {
                _runningOther--;
                if (_other.Count > 0 && _idle > 0)
                {
                    _idle--;
                    Monitor.Pulse(_gate);
                }
            }
        }
    }

    private bool TryTakeLocked([System.Diagnostics.CodeAnalysis.NotNullWhen(true)] out Action? job, out bool other)
    {
        other = false;
        if (TryTakeUrgentLocked(out job))
            return true;
        if (_runningOther >= CompactionsMax || !_other.TryDequeue(out job))
            return false;
        other = true;
        _runningOther++;
        return true;
    }

    private bool TryTakeUrgentLocked([System.Diagnostics.CodeAnalysis.NotNullWhen(true)] out Action? job)
    {
        bool taken = _urgent.TryDequeue(out job);
        _urgentWaiting = _urgent.Count;
        return taken;
    }
}
