namespace ShardForge.Common;

/// <summary>
/// Decides the thread pool's minimum thread count from periodic samples of its progress. A pure state machine, which
/// <see cref="ThreadPoolMonitor"/> drives.
/// </summary>
/// <remarks>
/// <code>
/// normal     work completes, or none is queued: the host's own minimum
/// starved    work is queued and none completes for StuckLooksMin samples in a row: each further sample adds 50% more threads,
///            at least StepThreads, up to ThreadsMax
/// CPU-bound  the same with busy CPUs, for ComputingLooksMin samples: up to ComputingThreadsMax extra threads, because the OS
///            time-slices threads but the pool does not time-slice work items
/// recovered  not starved for CalmLooks samples in a row: back to the host's own minimum
/// </code>
/// </remarks>
internal sealed class PoolGrowth(int usualThreads)
{
    /// <summary>The fewest threads added at once. A blocked thread costs about 100 KiB.</summary>
    internal const int StepThreads = 16;

    /// <summary>
    /// The highest minimum that is set; further blocking callers wait for each other. This is far more than they can use, since their
    /// writes share fsyncs.
    /// </summary>
    internal const int ThreadsMax = 1024;

    /// <summary>
    /// The consecutive samples without progress before threads are added. Any startup stalls for fewer while it reads files, and unneeded
    /// threads take CPU time from others.
    /// </summary>
    internal const int StuckLooksMin = 10;

    /// <summary>
    /// Replaces <see cref="StuckLooksMin"/> while the CPUs are busy, and is higher because a starting process spends time in the JIT.
    /// </summary>
    internal const int ComputingLooksMin = 15;

    /// <summary>The most threads added for CPU-bound work. More would only admit more such work and slow all of it down.</summary>
    internal const int ComputingThreadsMax = 32;

    /// <summary>The consecutive samples with progress after which the minimum is restored.</summary>
    internal const int CalmLooks = 50;

    private readonly int _usualThreads = usualThreads;
    private int _calmLooks, _stuckLooks, _blockedLooks;
    private bool _showsBlocking;

    /// <summary>The minimum that the pool should have now.</summary>
    public int MinimumThreads { get; private set; } = usualThreads;

    /// <summary>Whether the last sample was the first of a stall to show that callers block, which deserves a warning.</summary>
    /// <remarks>
    /// A few stuck threads prove nothing: on a busy machine, they wait for the CPU, the JIT or a file, and the process looks idle. Only
    /// callers that block also use up the dozens of threads that are then added.
    /// </remarks>
    public bool IsWorthTelling { get; private set; }

    /// <summary>Processes one sample of the pool.</summary>
    /// <param name="isStuck">True if work has waited for a thread since the last sample and none has completed.</param>
    /// <param name="threads">The pool's current thread count.</param>
    /// <param name="computes">True if the CPUs were busy with something other than database reads.</param>
    /// <returns>Whether <see cref="MinimumThreads"/> changed.</returns>
    public bool Sample(bool isStuck, int threads, bool computes = false)
    {
        int before = MinimumThreads;
        _stuckLooks = isStuck ? _stuckLooks + 1 : 0;
        _blockedLooks = isStuck && !computes ? _blockedLooks + 1 : 0;
        bool showsBlocking = _blockedLooks >= StuckLooksMin && threads > _usualThreads + ComputingThreadsMax;
        (IsWorthTelling, _showsBlocking) = (showsBlocking && !_showsBlocking, showsBlocking);
        if (isStuck)
        {
            _calmLooks = 0;
            int most = _blockedLooks >= StuckLooksMin ? ThreadsMax
                : _stuckLooks >= ComputingLooksMin ? _usualThreads + ComputingThreadsMax : before;
            MinimumThreads = Math.Max(before, Math.Min(most, threads + Math.Max(StepThreads, threads / 2)));
        }
        else if (before > _usualThreads && ++_calmLooks >= CalmLooks)
        {
            _calmLooks = 0;
            MinimumThreads = _usualThreads;
        }

        return MinimumThreads != before;
    }
}
