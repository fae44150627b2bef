namespace ShardForge.Common;

/// <summary>Makes all of the library's changes to the thread pool's minimum number of worker threads. Thread-safe.</summary>
/// <remarks>
/// The minimum is a base, which the host or <see cref="ThreadPoolMonitor"/> sets, plus one for each pool thread that is known to be
/// blocked. So a blocked thread is replaced at once, as with Java's <c>ForkJoinPool.ManagedBlocker</c>. A value that the host sets
/// meanwhile becomes the base.
/// </remarks>
internal static class PoolMinimum
{
    private static readonly Lock s_gate = new();
    private static int s_lastSet, s_added;

    public static int Base
    {
        get
        {
            lock (s_gate)
                return BaseLocked();
        }
    }

    /// <summary>Changes the base, unless the host has changed it. Returns the base that the caller has last set.</summary>
    public static int ChangeBase(int from, int to)
    {
        ThreadPool.GetMaxThreads(out int most, out _);
        lock (s_gate)
        {
            if (BaseLocked() != from)
                return from;
            to = Math.Min(to, most - s_added);
            return TrySetLocked(to, s_added) ? to : from;
        }
    }

    /// <summary>Adds a thread for the calling pool thread, which is about to block. Returns false if the host's limits forbid it.</summary>
    public static bool TryAddThread()
    {
        lock (s_gate)
            return TrySetLocked(BaseLocked(), s_added + 1);
    }

    /// <summary>Undoes a successful <see cref="TryAddThread"/>.</summary>
    public static void RemoveThread()
    {
        lock (s_gate)
            TrySetLocked(BaseLocked(), Math.Max(0, s_added - 1));
    }

    private static int BaseLocked()
    {
        ThreadPool.GetMinThreads(out int now, out _);
        if (now != s_lastSet)
            (s_lastSet, s_added) = (now, 0);
        return now - s_added;
    }

    private static bool TrySetLocked(int threads, int added)
    {
        ThreadPool.GetMinThreads(out _, out int completionPorts);
        if (!ThreadPool.SetMinThreads(threads + added, completionPorts))
            return false;
        (s_lastSet, s_added) = (threads + added, added);
        return true;
    }
}
